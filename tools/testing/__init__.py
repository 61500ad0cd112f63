"""Real daemons for the tests of an application; see docs/programming/testing.md."""

from aisexec_tools.testing.nodes import Cluster, Node, dev_node, why_no_cluster

__all__ = ["Cluster", "Node", "dev_node", "why_no_cluster"]
