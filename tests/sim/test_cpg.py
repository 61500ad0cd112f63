"""CPG on simulated clusters: ordering races and invalid requests."""

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.node.executive import ExecutiveOptions
from aisexec.services.corosync.cpg.engine import Cpg
from aisexec.services.corosync.quorum import Quorum
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import cpg
from aisexec_ipc.layouts.calls import pack_request
from aisexec_ipc.layouts.cpg import JoinFlag, PartialType, Reason
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from tests.harness.requests import fragment_request, join_request, leave_request
from tests.harness.simulated import Cluster, formed, joined, until


def service(net, nodeid, kind):
    return net.nodes[nodeid].executive.services[kind.id]


def errors(program):
    found = [RESPONSE_HEADER.unpack(answer).error for answer in program.answers]
    program.answers.clear()
    return found


def test_a_message_may_follow_the_join_at_once():
    net = formed([1, 2])
    a, _ = net.connect(1, 10), joined(net, (2, 20))
    assert a.join(b"g") is CsError.OK
    a.mcast(b"early")
    until(net, lambda: a.messages)
    assert [event[0] for event in a.history][-2:] == ["V", "D"]


def test_a_view_interrupts_fragments():
    net = formed([1, 2])
    a, b = joined(net, (1, 10), (2, 20))
    assert a.fragment(PartialType.CONTINUED, b"?", 9000) is CsError.INTERRUPT
    assert a.fragment(PartialType.FIRST, b"x" * 10, 20) is CsError.OK
    assert net.connect(2, 21).join(b"g") is CsError.OK
    until(net, lambda: len(a.members) == 3)
    assert a.fragment(PartialType.LAST, b"y" * 10, 20) is CsError.INTERRUPT
    assert a.fragment(PartialType.FIRST, b"x" * 10, 20) is CsError.OK
    assert a.fragment(PartialType.LAST, b"y" * 10, 20) is CsError.OK
    until(net, lambda: sum(event[0] == "P" for event in b.history) == 3)


def test_rejoining_client_gets_no_fragment_without_the_first():
    """Its library would append the fragment to the start of the previous message."""
    net = formed([1, 2])
    b, a, c = joined(net, (1, 10), (1, 11), (2, 20))
    assert a.fragment(PartialType.FIRST, b"1" * 10, 20) is CsError.OK
    assert b.leave(b"g") is CsError.OK
    until(net, lambda: len(a.members) == 2)
    assert a.fragment(PartialType.FIRST, b"2" * 10, 20) is CsError.OK
    b.send(join_request(b"g", 10, 0))
    assert a.fragment(PartialType.LAST, b"3" * 10, 20) is CsError.OK
    until(net, lambda: c.history[-1][0] == "P" and len(c.members) == 3)
    net.pass_time(0.1)
    assert [event[3] for event in b.history if event[0] == "P"] == [b"1" * 10]


@pytest.mark.parametrize(
    "fragments",
    [
        [(PartialType.FIRST, 30, 20)],
        [(PartialType.FIRST, 15, 20), (PartialType.LAST, 15, 20)],
        [(PartialType.FIRST, 10, 20), (PartialType.LAST, 10, 4000)],
        [(PartialType.FIRST, 10, 20), (7, 10, 20)],
    ],
)
def test_fragments_that_would_overrun_receivers_close_the_sender(fragments):
    """libcpg appends fragments to a buffer of the announced size without checking the bounds."""
    net = formed([1])
    a, b = joined(net, (1, 10), (1, 11))
    for place, size, total in fragments:
        a.send(fragment_request(place, bytes(size), total))
        net.pass_time(0.5)
    assert "fragment" in a.closed
    until(net, lambda: b.members == [(1, 11)])
    assert sum(len(event[3]) for event in b.history if event[0] == "P") <= 20


def test_two_clients_of_one_process():
    net = formed([1, 2])
    a1, a2 = net.connect(1, 10), net.connect(1, 10)
    assert a1.join(b"g") is CsError.OK
    assert a2.join(b"g") is CsError.EXIST
    assert a2.join(b"other") is CsError.OK
    until(net, lambda: a1.members == [(1, 10)] and a2.members == [(1, 10)])
    assert a1.join(b"third") is CsError.EXIST  # one group per connection
    a2.exit()
    until(net, lambda: not service(net, 2, Cpg).processes.members(b"other"))
    assert len(a1.views) == 1


def test_join_or_leave_is_refused_while_another_is_in_flight():
    net = formed([1, 2])
    a = net.connect(1, 10)
    a.send(join_request(b"g", 10))
    a.send(leave_request(b"g", 10))
    until(net, lambda: a.views)
    assert errors(a) == [CsError.OK, CsError.BUSY]
    b = net.connect(1, 10)
    a.send(leave_request(b"g", 10))
    a.send(join_request(b"h", 10))
    # The same process joins on another connection before its leave is delivered.
    b.send(join_request(b"g", 10))
    until(net, lambda: len(a.answers) == 2 and b.answers)
    assert errors(a) == [CsError.OK, CsError.BUSY]
    assert errors(b) == [CsError.EXIST]
    until(net, lambda: len(a.views) == 2)
    assert b.join(b"g") is CsError.OK


def test_a_finalized_connection_gets_no_events_and_its_process_can_come_back():
    net = formed([1])
    a, b = joined(net, (1, 10), (1, 11))
    assert a.error(pack_request(cpg.CpgRequest.FINALIZE)) is CsError.OK
    b.mcast(b"too late for a")
    until(net, lambda: b.messages)
    assert not a.messages
    again = net.connect(1, 10)
    assert again.join(b"g") is CsError.TRY_AGAIN  # until the old connection is closed and has left
    a.exit()
    until(net, lambda: b.members == [(1, 11)])
    assert again.join(b"g") is CsError.OK


def test_initial_totem_configuration_is_sent_when_asked_for():
    net = formed([1, 2])
    plain, asking = net.connect(1, 10), net.connect(1, 11)
    ring = net.totem(1).ring_id
    assert plain.join(b"g") is CsError.OK
    assert asking.join(b"g", JoinFlag.DELIVER_INITIAL_TOTEM_CONF) is CsError.OK
    until(net, lambda: any(event[0] == "T" for event in asking.history))
    net.pass_time(1)
    assert [event for event in asking.history if event[0] == "T"] == [("T", tuple(ring), (1, 2))]
    assert not any(event[0] == "T" for event in plain.history)
    net.nodes[2].end("crash")
    net.settle([1])
    now = ("T", tuple(net.totem(1).ring_id), (1,))
    assert [event for event in plain.history if event[0] == "T"] == [now]  # later changes go to all clients
    assert now in asking.history[-2:]


def test_quick_restart_is_a_node_going_down():
    """The node restarts before the others notice, but its processes must still be reported as gone."""
    net = formed([1, 2, 3])
    a, _, _ = joined(net, (1, 10), (2, 20), (3, 30))
    net.nodes[3].end("crash")
    net.pass_time(0.01)
    net.nodes[3].start()
    net.settle([1, 2, 3])
    until(net, lambda: a.members == [(1, 10), (2, 20)])
    assert {process.reason for process in a.views[-1][1]} == {Reason.NODEDOWN}


def test_process_that_dies_during_sync_is_not_resurrected():
    """Its node's join list still names it, but the other partition must not keep it as a member."""
    net = formed([1, 2, 3])
    a, b, c = joined(net, (1, 10), (2, 20), (3, 30))
    net.partition([1], [2, 3])
    net.settle([1])
    net.settle([2, 3])
    net.heal()
    executive = net.nodes[2].executive
    until(net, lambda: executive.sync.running and executive.totem.members == (1, 2, 3))
    engine = service(net, 2, Cpg)
    original = engine.sync_process
    seen = []

    def die_now():
        done = original()
        if not seen:
            seen.append(True)
            executive.client_closed(b.client, net.nodes[2].local(net.now))
        return done

    engine.sync_process = die_now
    net.settle([1, 2, 3])
    assert seen
    until(net, lambda: a.members == c.members == [(1, 10), (3, 30)])
    net.pass_time(1)  # the other node may deliver the leave a token rotation later
    for n in (1, 2, 3):
        assert service(net, n, Cpg).processes.members(b"g") == [(1, 10, b"g"), (3, 30, b"g")]
    assert {process.reason for process in a.views[-1][1]} == {Reason.PROCDOWN}


def test_node_absent_during_an_interrupted_sync_counts_as_left():
    """An interrupted synchronisation must not hide that a node was in another ring meanwhile."""
    net = formed([1, 2, 3])
    a, *_ = joined(net, (1, 10), (2, 20), (3, 30))
    executive = net.nodes[1].executive
    first = len(a.views)
    for step, (trans, members) in enumerate([((1,), (1,)), ((1,), (1, 2)), ((1, 2), (1, 2))]):
        at = RingId(1, (1 << 40) + 4 * step)
        executive.configuration(Configuration(True, trans, (), (), at))
        executive.configuration(Configuration(False, members, (), (), at))
    assert executive.sync.running
    assert service(net, 1, Cpg).left_nodes == (2, 3)
    assert len(a.views) == first


# Nodes with different configurations.


@pytest.mark.parametrize("voting", [1, 2, 3])
def test_sync_completes_when_only_one_node_has_votequorum(voting):
    """The nodes list different services, (0,2,3) and (0,2,3,5). Votes count only on the node with votequorum.
    """
    net = Cluster([1, 2, 3])
    net.nodes[voting].options = ExecutiveOptions(votequorum=True, quorum=QuorumOptions(expected_votes=3))
    for node in net.nodes.values():
        node.start()
    net.settle([1, 2, 3])
    a, b = joined(net, (1, 10), (3, 30))
    a.mcast(b"mixed")
    until(net, lambda: b.messages == [b"mixed"])
    assert [service(net, n, Quorum).quorate for n in (1, 2, 3)] == [n != voting for n in (1, 2, 3)]


def test_node_with_an_older_config_version_shuts_down():
    net = Cluster([1, 2])
    for n, node in net.nodes.items():
        node.options = ExecutiveOptions(config_version=8 - n)
        node.start()
    net.settle([1, 2])
    (end,) = [mark for _, mark in net.history.marks if mark.text.startswith("shut down")]
    assert end.incarnation[0] == 2
    assert "version" in end.text
