"""A command reaches the cluster from outside a node, with its configuration and the cluster's secret."""
