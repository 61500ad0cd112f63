"""With the files of `aisctl init`, a link failure that has ended moves nothing, and a pair rides out 6 s."""

import pytest

from aisexec.services.failover.amf.engine import Amf
from aisexec_tools.sim.checkers.survivable import FLAPPING_TIME
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.cluster.run import simulation_of
from aisexec_tools.sim.guard.network import DEFAULT_DEVICE
from aisexec_tools.sim.plans.plan import parse

WEB = "service web {\n address = 192.0.2.10/24 DEVICE\n run = /bin/program\n}\n"
CHECKED = "node_check outside {\n TEST\n}\nservice web {\n run = /bin/program\n node_checks = outside\n}\n"

RESUME_TIME = 0.5


def web(device=DEFAULT_DEVICE):
    return WEB.replace("DEVICE", device)


class Cluster:
    """A fenced cluster with knet, whose service runs on node 1."""

    def __init__(self, count, text=None, steps=""):
        nodes = " ".join(map(str, range(1, count + 1)))
        plan = parse(f"seed 1\nnodes {nodes}\nnetwork knet=1\ninit fence=1\nheal 1\n{steps}")
        self.site = site = simulation_of(plan, trace=False).site
        self.wait, self.machines = site.wait, site.machines
        for machine in site.machines.values():
            machine.texts["amf.conf"] = text or web()
        site.wait(6)
        assert self.events() == [(1, "runs")]

    def events(self):
        """Return the starts and stops of the service's program, and the fences."""
        return [
            (one.incarnation[0], one.event)
            for one in self.site.history.records
            if isinstance(one, Notified) and (one.event == "off" or "safComp=program" in str(one.content[:1]))
        ]

    def pull(self, nodeids, seconds):
        for nodeid in nodeids:
            self.machines[nodeid].is_isolated = True
        self.wait(seconds)
        for nodeid in nodeids:
            self.machines[nodeid].is_isolated = False

    def assert_unharmed(self):
        self.wait(FLAPPING_TIME + 0.1)
        assert self.events() == [(1, "runs")]

    def assert_moves(self, within):
        assert self.wait(within, lambda: (2, "runs") in self.events())
        assert self.events() == [(1, "runs"), (1, "ended"), (2, "runs")]


@pytest.mark.tier("all")
@pytest.mark.parametrize(("count", "outages"), [(3, (0.7, 1, 2, 4)), (2, (0.7, 2, 4, 6))])
@pytest.mark.parametrize("text", [web(), CHECKED.replace("TEST", "link = eth0")], ids=["address", "check"])
def test_service_stays_when_its_cable_is_back(count, outages, text):
    cluster = Cluster(count, text)
    for seconds in outages:
        cluster.pull([1], seconds)
        cluster.assert_unharmed()


@pytest.mark.parametrize("count", [2, 3])
def test_service_stays_beside_a_node_of_the_previous_release(count):
    cluster = Cluster(count, steps="0 release 2 previous\n0.5 restart 2 0.1\n")
    cluster.pull([1], 1)
    cluster.assert_unharmed()


@pytest.mark.tier("all")
@pytest.mark.parametrize(("count", "outages"), [(3, (3, 4)), (2, (2.6, 3.5, 4.3, 6))])
@pytest.mark.parametrize("rise", [1, 3])
def test_ping_that_has_failed_during_the_outage_moves_nothing(count, outages, rise):
    cluster = Cluster(count, CHECKED.replace("TEST", f"ping = 192.0.2.254\n every = 800ms\n rise = {rise}"))
    failing = cluster.machines[1].guard.software.failing_checks
    for seconds in outages:
        failing.add("outside")
        cluster.pull([1], seconds)
        failing.remove("outside")
        cluster.assert_unharmed()


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("count", [2, 3])
def test_ping_that_still_fails_after_the_outage_moves_the_service(count):
    cluster = Cluster(count, CHECKED.replace("TEST", "ping = 192.0.2.254\n every = 800ms"))
    cluster.machines[1].guard.software.failing_checks.add("outside")
    cluster.pull([1], 4)
    cluster.assert_moves(within=1)


@pytest.mark.parametrize("count", [2, 3])
def test_service_leaves_a_link_that_stays_down_after_half_a_second(count):
    cluster = Cluster(count, web("eth1"))
    cluster.machines[1].guard.kernel.set_carrier("eth1", is_up=False)
    cluster.assert_moves(within=0.6)


@pytest.mark.parametrize("count", [2, 3])
def test_service_leaves_a_link_that_stays_down_when_the_ring_returns(count):
    cluster = Cluster(count, web("eth1"))
    cluster.machines[1].guard.kernel.set_carrier("eth1", is_up=False)
    cluster.pull([1], 2)
    cluster.assert_moves(within=0.6)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("count", [2, 3])
@pytest.mark.parametrize("up", [0.1, 0.6, 2, FLAPPING_TIME - 1])
def test_service_leaves_a_cable_that_fails_again(count, up):
    cluster = Cluster(count)
    cluster.pull([1], 1)
    cluster.wait(up)
    cluster.pull([1], 1)
    cluster.assert_moves(within=0.6)


def test_single_node_reports_its_failed_link_and_lets_the_token_rest():
    cluster = Cluster(1, web("eth1"))
    cluster.machines[1].guard.kernel.set_carrier("eth1", is_up=False)
    cluster.wait(0.6)
    amf = cluster.machines[1].executive.services[Amf.id]
    assert [fitness.reason for fitness in amf.table.fitness.values()] == ["eth1 has no carrier"]
    assert not amf.wants_token


@pytest.mark.parametrize("pulled", [(1, 2), (2,)], ids=["switch", "standby"])
def test_pair_rides_out_six_seconds_and_resumes_at_once(pulled):
    cluster = Cluster(2)
    machines = cluster.machines.values()
    for seconds in (1.3, 1.6, 2, 2.3, 3.3, 5, 6):
        cluster.pull(pulled, seconds)
        back_at = cluster.site.now

        def has_resumed(back_at=back_at):
            rotations = (machine.common(machine.executive.totem.rotation_began_at) for machine in machines)
            return all(machine.serving for machine in machines) and min(rotations) > back_at

        assert cluster.wait(RESUME_TIME, has_resumed), seconds
        assert [machine.members for machine in machines] == [(1, 2), (1, 2)]
        cluster.assert_unharmed()
