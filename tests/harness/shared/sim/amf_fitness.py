"""What tests/sim/test_amf_fitness.py shares with other tests."""

from aisexec_tools.sim.cluster.history import Notified
from tests.harness.failover import NAMES


def software(cluster, name):
    return cluster.node(name).guard.software


def starts(cluster, component="program"):
    """Return the nodes on which a component has been started, in order."""
    records = (one for one in cluster.history.records if isinstance(one, Notified) and one.event == "runs")
    return [NAMES[one.incarnation[0] - 1] for one in records if f"safComp={component}," in one.content[0]]
