"""This package holds the proxy's knowledge of the cluster, which its node pushes or returns on request."""
