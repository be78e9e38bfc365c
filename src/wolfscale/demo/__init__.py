"""A cluster on one machine: its plan, its processes, its scripted tour.

The package knows how to start nodes as child processes, hurt them and compare them. It knows nothing of
what happens inside a node: it sees configuration files, HTTP, MySQL clients and process ids. It prints
nothing.
"""

from wolfscale.demo.cluster import DemoCluster, Part, running_cluster
from wolfscale.demo.plan import ClusterPlan, NodePlan

__all__ = ["ClusterPlan", "DemoCluster", "NodePlan", "Part", "running_cluster"]
