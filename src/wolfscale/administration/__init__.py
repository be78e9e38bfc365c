"""An operator's commands run outside a node, and use its configuration and the cluster's secret."""
