"""The checkers of catch-ups, restarts and edits tell a bad history from a similar good one."""

from math import inf

import pytest

from aisexec.icmap import text
from aisexec_tools.sim.cluster.history import Violation
from aisexec_tools.sim.durable import acknowledged
from aisexec_tools.sim.edits import unrelated
from aisexec_tools.sim.edits.editions import Service
from aisexec_tools.sim.edits.observations import Holding, Observations, Sample
from tests.harness.shared.sim.bad_transition_histories import JOB, NODES, PAIRS, three_nodes


@pytest.mark.parametrize("name", PAIRS)
def test_only_the_bad_history_is_rejected(name, monkeypatch):
    monkeypatch.setattr(acknowledged, "_jobs", lambda history: [acknowledged._queued(1, JOB, "jobs", inf)])
    checker, good, bad = PAIRS[name]
    checker.check(good)
    with pytest.raises(Violation):
        checker.check(bad)


def failed_unmount(members, web_nodes=(2,), lease_end=10):
    """Return a history with fencing in which node 2 cannot unmount a disk, and web stays down."""
    edition = {"db": Service(("disk1",)), "web": Service(("ip1",), nodes=web_nodes)}
    holdings = [
        Holding(2, "disk1", "db", 1, failed_at=5, abandoned_at=lease_end),
        Holding(2, "ip1", "web", 1, 10, abandoned_at=lease_end),
    ]
    samples = [Sample(at, members, frozenset({"disk1"})) for at in range(20, 100)]
    keys = {"amf.fence": text("/bin/fence")}
    return three_nodes(keys=keys, edits=Observations([(0, edition)], holdings, [], samples))


def test_failed_stop_after_the_lease_excuses_only_services_that_have_no_other_node():
    unrelated.check(failed_unmount((2, 3)))
    with_other_node = failed_unmount((2, 3), web_nodes=(2, 3))
    for bad in failed_unmount(NODES), with_other_node, failed_unmount((2, 3), lease_end=inf):
        with pytest.raises(Violation, match="web is down"):
            unrelated.check(bad)
