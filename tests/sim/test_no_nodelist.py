"""Without a nodelist, a lost node's service is taken over only after proof that the node is off."""

from __future__ import annotations

from aisexec.totem import ring, wire
from aisexec_tools.sim.cluster.history import Notified
from aisexec_tools.sim.cluster.run import Simulation, run
from aisexec_tools.sim.plans.plan import parse

PLAN = """
seed 1
nodes 1 2 3
network sealed=1
timeouts seqno_unchanged_const=3
quorum provider=1 unlisted=1
heal 16
0 start 1
0 start 2
0 start 3
2 use 2 12 amf
4 unplug 1
14 amf.gone 2 12 1
"""


def test_takeover_waits_for_confirm_off() -> None:
    result = run(parse(PLAN))
    assert not result.failed, result.what
    notices = (one for one in result.history.records if isinstance(one, Notified))
    starts = [one for one in notices if one.event == "runs" and one.content[0].endswith("safApp=one")]
    assert {(one.incarnation[0], one.at > 14) for one in starts} == {(1, False), (2, True)}


def test_takeover_follows_the_fence_command() -> None:
    """Every third seed has fencing."""
    result = run(parse(PLAN.replace("seed 1", "seed 3").replace("14 amf.gone 2 12 1\n", "")))
    assert not result.failed, result.what
    notices = [one for one in result.history.records if isinstance(one, Notified)]
    off = next(one for one in notices if one.event == "off")
    starts = [one for one in notices if one.event == "runs" and one.content[0].endswith("safApp=one")]
    assert off.incarnation[0] == 1
    assert {(one.incarnation[0], one.at > off.at) for one in starts} == {(1, False), (2, True)}


def test_node_learns_the_address_of_a_member_whose_joins_it_has_missed(monkeypatch):
    """The representative needs the others' JOINs, but they accept its commit token without its own."""
    receive, learned = ring._on_join, {}

    def on_join(core, frame, sender):
        if (core.me, wire.read_join(frame).system_from) != (2, 1):
            receive(core, frame, sender)

    monkeypatch.setitem(ring._FRAMES, wire.FrameType.JOIN, on_join)
    simulation = Simulation(parse(PLAN.partition("2 use")[0].replace("heal 16", "heal 4")), trace=False)
    node = simulation.network.nodes[2]
    simulation.network.later(3, lambda: learned.update(node.executive.options.learned))
    assert not simulation.run().crash
    assert learned.keys() == {1, 2, 3}
