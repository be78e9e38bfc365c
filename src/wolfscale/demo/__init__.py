"""The demo runs a cluster on one machine, and plays a scripted tour against it.

This package starts nodes as child processes, injects failures and compares the servers. It treats a node as a
black box, and sees only configuration files, HTTP, MySQL connections and process ids. It prints nothing.
"""

from wolfscale.demo.cluster import DemoCluster, Part, running_cluster
from wolfscale.demo.plan import ClusterPlan, NodePlan

__all__ = ["ClusterPlan", "DemoCluster", "NodePlan", "Part", "running_cluster"]
