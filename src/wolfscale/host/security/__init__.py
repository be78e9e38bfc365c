"""This package derives keys from the cluster's secret, and makes and watches certificates."""
