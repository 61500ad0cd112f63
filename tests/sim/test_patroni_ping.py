"""The node check `public` of docs/operating/patroni.md. The direct cable keeps the membership intact."""

import re

import pytest

from aisexec.services.failover.amf.runner.node_probes import Probe
from aisexec_tools.sim.cluster.software import Software
from tests.harness.failover import Failover
from tests.harness.pages import ROOT

PAGE = (ROOT / "docs/operating/patroni.md").read_text()
SPECIAL_CASES = (ROOT / "docs/reference/recipe-cases.md").read_text()
(CHECK,) = re.findall(r"node_check public \{[^}]*\}\n", PAGE)
SERVICE = "service patroni {\n run = /bin/patroni\n copies = all\n node_checks = public\n}\n"
BOTH = ("alpha", "beta")
PING_WAIT = 1.0
"""The seconds for which the check waits for an answer."""
RECOVERY = 12.0
"""The seconds after which a failed check has passed again."""


class Pair(Failover):
    """Two servers whose pings are a quarter of a second apart."""

    def __init__(self, monkeypatch):
        check = Software._check

        def slow_ping(software, process, exit_at):
            if "public" in software.failing_checks:
                process.finish(PING_WAIT, 1)
            else:
                check(software, process, exit_at)

        monkeypatch.setattr(Software, "_check", slow_ping)
        super().__init__(CHECK + SERVICE, nodes=2)
        self.node("alpha").start()
        self.pass_time(0.25)
        self.node("beta").start()
        assert self.runs("patroni", *BOTH)

    def stays(self, seconds, without_router=()):
        """Let only these nodes lose their pings. Return True if both Patronis run for that long."""
        for name in BOTH:
            self.node(name).guard.software.failing_checks = {"public"} if name in without_router else set()
        return not self.wait(lambda: len(self.running("patroni")) < len(BOTH), seconds)


@pytest.fixture
def pair(monkeypatch):
    return Pair(monkeypatch)


@pytest.mark.parametrize("phase", [0.1, 0.3, 0.5])
def test_dead_port_stops_patroni_before_replication_can_time_out(pair, phase):
    (timeout,) = re.findall(r"wal_sender_timeout: (\d+)s", PAGE)
    assert pair.stays(phase)
    assert not pair.stays(int(timeout) / 2, ["alpha"])
    assert pair.running("patroni") == ["beta"]


def test_short_flaps_stop_nothing(pair):
    for _ in range(5):
        assert pair.stays(2.9, ["alpha"])
        assert pair.stays(2.2)


@pytest.mark.parametrize("late", BOTH)
def test_reboot_of_the_switch_stops_nothing(pair, late):
    (lag,) = re.findall(r"port up more than (\d+) s after", SPECIAL_CASES)
    assert pair.stays(0.5, [late])
    assert pair.stays(20, BOTH)
    assert pair.stays(int(lag), [late])
    assert pair.stays(RECOVERY)


def survives_loss_of_the_router(pair, seconds, phase):
    return pair.stays(phase) and pair.stays(seconds, BOTH) and pair.stays(RECOVERY)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("phase", [0.1, 0.35])
@pytest.mark.parametrize("seconds", [3.1, 3.25, 3.4, 4, 30])
def test_loss_of_the_router_stops_nothing(pair, seconds, phase):
    """After just over 3 s, one node has lost `fall` pings, and the other has lost one fewer."""
    assert survives_loss_of_the_router(pair, seconds, phase)


def test_one_repeated_ping_would_not_be_enough(pair, monkeypatch):
    monkeypatch.setattr(Probe, "_results_to_confirm", lambda probe: 1)
    assert not survives_loss_of_the_router(pair, 3.25, 0.1)


def test_port_that_stays_dead_after_a_shared_fault_stops_patroni(pair):
    assert pair.stays(2.9, BOTH)
    assert not pair.stays(20, ["alpha"])
    assert pair.running("patroni") == ["beta"]


def test_one_lost_ping_of_the_standby_does_not_prevent_the_failover(pair):
    assert pair.stays(2.5, ["alpha"])
    assert pair.stays(0.5, BOTH)
    assert not pair.stays(2, ["alpha"])
