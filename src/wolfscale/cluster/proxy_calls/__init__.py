"""A node sends its proxies the state of the cluster, and handles their requests."""
