"""These modules connect `wolfscale.importing` to the cluster."""
