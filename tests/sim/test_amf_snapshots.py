"""Whole machines are paused for longer than the lease, as in a snapshot of their host."""

import pytest

from aisexec.icmap import text
from aisexec.services.failover.amf.cluster.service_lease import PauseRecovery
from aisexec_tools.sim.cluster.history import Notified, Violation
from aisexec_tools.sim.services.amf import one_active
from tests.harness.failover import Failover

PROGRAM = "service two {\n run = /usr/sbin/nginx\n address = 192.0.2.100/24\n}\n"
TWO_SERVICES = "service all {\n run = /usr/sbin/cron\n}\n" + PROGRAM.replace(
    "}", " with = all\n after = all\n}"
)
DISK = "service two {\n mount = /dev/sdb /srv\n run = /usr/sbin/nginx\n}\n"


def pause(cluster, *names, skew=0.0, after=2.0):
    """Pause the machines, and return what has happened to the program on each node since."""
    assert cluster.runs("two", "alpha")
    cluster.pass_time(after)
    first = len(cluster.history.records)
    nodes = [cluster.node(name) for name in names]
    for node in nodes:
        node.guard.pause()
        node.pause()
    cluster.pass_time(20.0)
    for node in nodes:
        node.guard.resume()
        node.resume()
        cluster.pass_time(skew)
    cluster.pass_time(10.0)
    records = (one for one in cluster.history.records[first:] if isinstance(one, Notified) and not one.pid)
    return [(one.incarnation[0], one.event) for one in records if "safComp=program" in str(one.content)]


@pytest.mark.tier("all")
@pytest.mark.parametrize("skew", [0.0, 0.05, 0.3])
def test_pause_of_all_nodes_restarts_nothing(skew):
    assert pause(Failover(PROGRAM).start(), "alpha", "beta", "gamma", skew=skew) == [
        (1, "frozen"),
        (1, "thawed"),
    ]


def test_pause_before_the_first_renewal_of_the_lease_restarts_nothing():
    cluster = Failover(PROGRAM)
    for node in cluster.nodes.values():
        node.start()
    assert pause(cluster, "alpha", "beta", "gamma", after=0.01) == [(1, "frozen"), (1, "thawed")]


def test_steps_continue_in_order_and_a_withdrawn_address_has_not_ended():
    cluster = Failover(TWO_SERVICES).start()
    pause(cluster, "alpha", "beta", "gamma")
    records = (one for one in cluster.history.records if isinstance(one, Notified) and not one.pid)
    events = [(one.event, one.content[0].partition(",")[0]) for one in records]
    steps = ("safComp=program", "safComp=address", "safComp=program")
    assert events == [(event, step) for event in ("runs", "frozen", "thawed") for step in steps]


def test_service_that_has_been_taken_over_is_never_thawed():
    assert pause(Failover(PROGRAM).start(), "alpha") == [(1, "frozen"), (2, "runs"), (1, "ended")]


def test_mount_without_fencing_is_stopped():
    events = pause(Failover(DISK).start(), "alpha", "beta", "gamma")
    assert [event for _, event in events] == ["frozen", "ended", "runs"]


def test_mount_is_kept_if_a_takeover_would_need_fencing():
    cluster = Failover(DISK, keys={"amf.fence": text("/usr/local/sbin/fence")}).start()
    assert pause(cluster, "alpha", "beta", "gamma") == [(1, "frozen"), (1, "thawed")]


def test_checker_detects_a_thaw_that_does_not_wait_for_the_ledger(monkeypatch):
    def thaw(self):
        self.cancel()
        self._context.machine.programs.lease(self._context.now + self._ledger.decision.lease)

    monkeypatch.setattr(PauseRecovery, "_check", thaw)
    cluster = Failover(PROGRAM).start()
    assert (1, "thawed") in pause(cluster, "alpha")
    with pytest.raises(Violation, match="node 1 acts on"):
        one_active.check(cluster.history)
