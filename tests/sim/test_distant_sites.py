"""Follows the advice of "Multi-site clusters" in docs/operating/tuning.md."""

from contextlib import contextmanager

from aisexec.config.types.options import COROSYNC_CONF
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.operations.probes import Probes
from aisexec_tools.sim.operations.run import OperatedSimulation
from aisexec_tools.sim.plans.plan import parse


@contextmanager
def running(places, round_trip, *, lease_ms=6500):
    """Yield the cluster of `aisctl init`. `places` has a letter for the site of each node, by id."""
    nodeids = " ".join(str(nodeid) for nodeid in range(1, len(places) + 1))
    simulation = OperatedSimulation(parse(f"seed 1\nnodes {nodeids}\ninit\nheal 0\n"), trace=False)
    site = simulation.site
    site.services = ()
    transmit = site._transmit

    def transmit_later(source, target, frame):
        is_remote = places[source - 1] != places[target - 1]
        site.later(is_remote * round_trip / 2, lambda: transmit(source, target, frame))

    site._transmit = transmit_later
    for node in site.machines.values():
        assert "lease: 6500" in node.texts[COROSYNC_CONF]
        node.texts[COROSYNC_CONF] = node.texts[COROSYNC_CONF].replace("lease: 6500", f"lease: {lease_ms}")
    try:
        site.wait(8)
        yield simulation
    finally:
        site.end()


def seconds_for_puts(places):
    with running(places, round_trip=0.02) as simulation:
        site = simulation.site
        probes = Probes(site)
        seconds = 0.0
        for _ in range(10):
            began = site.now
            assert probes.is_write_accepted(site.machines[1])
            answers = (one for one in reversed(site.history.records) if isinstance(one, Notified) and one.pid)
            seconds += next(answers).at - began
        return seconds


def test_node_ids_that_are_grouped_by_site_make_writes_faster():
    assert seconds_for_puts("AAABB") < 0.7 * seconds_for_puts("ABABA")


def lease_left_after_an_outage(round_trip_ms, lease_ms):
    """Cut node 3 off for 4 s, and return the seconds that its lease has left when it is renewed."""
    with running("AAB", round_trip_ms / 1000, lease_ms=lease_ms) as simulation:
        site = simulation.site
        node = site.machines[3]
        assert simulation.terminal.run(node, "aisctl", "service", "move", "two", node.name).status == 0
        site.wait(2)
        node.is_isolated = True
        site.wait(4)
        node.is_isolated = False
        guard = node.guard.driver.core.context
        expiry = guard.lease
        assert site.wait(10, lambda: guard.lease > expiry)
        return expiry - site.now


def test_longer_lease_gives_a_distant_node_the_margin_of_a_near_one():
    near = lease_left_after_an_outage(round_trip_ms=0, lease_ms=6500)
    assert lease_left_after_an_outage(round_trip_ms=80, lease_ms=6500) < near - 1
    assert lease_left_after_an_outage(round_trip_ms=80, lease_ms=6500 + 30 * 80) >= near
