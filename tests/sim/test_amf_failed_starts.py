"""A node on which a service has failed to start, or whose disk has died, is not a working standby."""

from dataclasses import replace

import pytest

from aisexec.icmap import text
from aisexec.services.failover.amf.table.failures import set_failures
from aisexec.services.failover.amf.table.preferences import decide
from aisexec.services.failover.amf.table.records import ACTIVE, STANDBY
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health
from tests.harness.failover import Failover, described
from tests.harness.simulated import FAST

CALM = replace(FAST, token=1.0, consensus=1.2)
FOREVER = 3600.0
CAUSE = "program failed to start"
PAIR = "nodes = alpha beta"


def web(*lines, name="web"):
    return "\n".join((f"service {name} {{", *lines, "run = /bin/server", "}\n"))


class Site(Failover):
    """Three nodes. At first, web runs on alpha, and beta is its standby."""

    def __init__(self, *lines, keys=()):
        super().__init__(web(*lines), keys=keys, settings=CALM)
        assert self.start().runs("web", "alpha", within=60)
        self.await_status(Health.HEALTHY, "beta")

    def service(self, at="alpha"):
        return next(service for service in self.health(at).services if service.name == "web")

    def await_status(self, state, *standbys, at="alpha", within=30):
        deadline = self.now + within
        while True:
            self.pass_time(0.5)
            found = self.service(at)
            if (found.state, found.standby, found.in_transition) == (state, standbys, False):
                return found
            assert self.now < deadline, found

    def fail_move(self, target="beta"):
        """Let a move fail. The node is repaired afterwards, which the cluster cannot know."""
        table = self.engine().table
        failovers = table.failovers
        self.node(target).guard.inject("fail exec", "web", FOREVER)
        assert self.order(Operation.SI_SWAP, "web", target) == "OK"
        assert self.wait(lambda: table.failovers > failovers, 20)
        assert self.runs("web", "alpha")
        self.node(target).guard.inject("fail exec", "web", 0)
        return self

    def forecast(self, lost="alpha"):
        return next(row.note for row in self.what_if(lost) if row.label == "web")

    def restart_daemon(self, name):
        ring = self.engine().status.ring_seq
        self.node(name).guard.restart("upgrade")
        assert self.wait(lambda: self.engine().status.ring_seq != ring, 20)
        self.settle(self.nodes)

    def split_and_merge(self):
        self.partition([2], [1, 3])
        self.settle([1, 3])
        self.heal()
        self.settle(self.nodes)


def test_only_standby_is_reported_everywhere_and_still_tried():
    site = Site(PAIR).fail_move()
    service = site.await_status(Health.DEGRADED)
    assert service.reason.startswith(f"It has no failover target (beta: {CAUSE}")
    assert service.next_step.endswith("aisctl service clear web/beta")
    assert site.forecast().startswith(f"nobody: beta cannot take web over ({CAUSE}")
    assert site.forecast().endswith("the cluster would still try")
    assert f"beta is not a working standby ({CAUSE}" in "\n".join(site.why("web"))
    assert site.order(Operation.LOCK, "alpha") == "OK"
    assert site.runs("web", "beta")


@pytest.mark.parametrize("lines", [(), ("nodes = alpha beta gamma", "failback = 600s")])
def test_working_node_becomes_the_standby(lines):
    site = Site(*lines).fail_move()
    site.await_status(Health.DEGRADED, "gamma")
    assert site.order(Operation.SI_SWAP, "web") == "OK"
    assert site.runs("web", "gamma")
    assert site.await_status(Health.DEGRADED, "alpha").reason.startswith(f"It has failed on beta: {CAUSE}")
    assert site.forecast("gamma") == "alpha"


def test_failed_standby_gives_way_to_a_node_that_returns():
    site = Site()
    assert site.order(Operation.LOCK, "gamma") == "OK"
    site.fail_move().await_status(Health.DEGRADED)
    assert site.order(Operation.UNLOCK, "gamma") == "OK"
    site.await_status(Health.DEGRADED, "gamma")


def test_older_failure_is_tried_before_the_node_that_has_just_failed():
    site = Site(PAIR, "migration_threshold = 0").fail_move()
    site.await_status(Health.DEGRADED)
    site.node("alpha").guard.inject("fail exec", "web", FOREVER)
    site.node("alpha").guard.kill("web")
    assert site.runs("web", "beta")
    assert site.engine().table.failovers == 2


def test_dead_disk_is_remembered():
    site = Site("mount = /dev/sdb /srv", keys={"amf.fence": text("/usr/local/sbin/power-off")})
    site.node("alpha").guard.inject("fail read", "web", FOREVER)
    assert site.runs("web", "beta", within=30)
    assert "on alpha: mount cannot read /dev/sdb" in site.await_status(Health.DEGRADED, "gamma").reason
    assert site.forecast("beta") == "gamma"


ENDS = {
    "start": lambda site: site.order(Operation.SI_SWAP, "web", "beta"),
    "clear": lambda site: site.order(Operation.REPAIRED, "web/beta"),
    "changed step": lambda site: site.reload(web(PAIR).replace("server", "other")),
    "own daemon": lambda site: site.restart_daemon("beta"),
}


@pytest.mark.parametrize("event", ENDS)
def test_failure_is_forgotten(event):
    site = Site(PAIR).fail_move()
    site.await_status(Health.DEGRADED)
    ENDS[event](site)
    site.await_status(Health.HEALTHY, "alpha" if event == "start" else "beta")


def test_failure_expires_with_the_count():
    site = Site(PAIR, "failure_timeout = 10s").fail_move()
    site.await_status(Health.DEGRADED)
    assert site.await_status(Health.HEALTHY, "beta", within=11).failures == {}


INTERRUPTIONS = {
    "reload": lambda site: site.reload(web(name="other") + web()),
    "merge": Site.split_and_merge,
    "other daemon": lambda site: site.restart_daemon("gamma"),
}


@pytest.mark.parametrize("event", INTERRUPTIONS)
def test_failure_survives(event):
    site = Site().fail_move()
    INTERRUPTIONS[event](site)
    for name in ("alpha", "beta", "gamma"):
        assert CAUSE in site.await_status(Health.DEGRADED, "gamma", at=name).reason
        assert not site.engine(name).checksums.differences


def test_what_if_names_no_target_that_the_status_rules_out():
    site = Site(PAIR, "address = 192.0.2.10/24 eth1")
    site.node("beta").guard.kernel.set_carrier("eth1", is_up=False)
    assert "no failover target (beta: eth1 has no carrier)" in site.await_status(Health.DEGRADED).reason
    assert site.forecast().startswith("nobody: beta cannot take web over (eth1 has no carrier)")


@pytest.mark.parametrize(("scores", "promoted"), [({1: 5, 2: 5}, 2), ({1: 6, 2: 5}, 1), ({1: 5}, 1)])
def test_failure_only_breaks_a_tie_between_replicas(monkeypatch, scores, promoted):
    table = Table(described("service db {\nagent = ocf:sim:replica\nstandby = all\n}", 3))
    monkeypatch.setattr(Table, "scores", lambda *_: scores)
    set_failures(table, 1, 2, "address failed to start")
    plan = decide(table, table.cluster.groups[0], [1, 2], {0: {1: STANDBY, 2: STANDBY}}).plan
    assert plan[0] == {1: STANDBY, 2: STANDBY} | {promoted: ACTIVE}


def test_why_does_not_say_that_the_node_could_take_over():
    site = Site().fail_move()
    site.await_status(Health.DEGRADED, "gamma")
    (line,) = (line for line in site.why("web") if line.startswith(("beta:", "beta (")))
    assert ": has failed" in line
