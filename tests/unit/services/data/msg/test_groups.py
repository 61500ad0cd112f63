"""Queue groups: distribution policies, tracking and capacity notifications."""

from __future__ import annotations

import pytest

from aisexec.services.data.msg.capacity import Capacity
from aisexec.services.data.msg.limits import MSG_NOTICE_BYTES_AHEAD
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import msg
from aisexec_ipc.layouts.msg import MsgCapacity, MsgChange, MsgNotice, MsgPolicy, MsgRequest, MsgThresholds
from aisexec_ipc.layouts.quorum import Track
from aisexec_ipc.layouts.sa import name_of
from tests.unit.services.data.msg.support import FakeClient, Node, Ring, attributes, pack, send_request, split

pytestmark = pytest.mark.tier("test")

OK = CsError.OK


@pytest.fixture
def ring() -> Ring:
    return Ring(Node(1), Node(2), Node(3))


def fill(client: FakeClient, *names: bytes, size: int = 1000) -> None:
    """Open queues with these names."""
    first = len(client.node.msg.calls.connections[client.client.id].opens) + 1
    for number, name in enumerate(names, first):
        assert client.open(number, name, how=attributes((size,) * 4)) == OK


def gets(client: FakeClient, *data: bytes) -> list[list[bytes]]:
    """Send each message to the group, and return the queues that got it."""
    found = []
    for one in data:
        before = {name: client.node.waiting(name) for name in client.node.msg.table.names}
        client.put(one, b"g")
        after = {name: client.node.waiting(name) for name in client.node.msg.table.names}
        found.append([name for name in after if after[name] != before[name]])
    return found


def test_round_robin_takes_members_in_turn(ring: Ring) -> None:
    one = FakeClient(ring.nodes[0])
    assert one.insert(b"a") == CsError.NOT_EXIST
    assert [one.group(), one.group()] == [OK, CsError.EXIST]
    assert one.put(b"x", b"g") == CsError.QUEUE_NOT_AVAILABLE
    fill(one, b"a", b"b", b"c")
    assert [one.insert(name) for name in (b"a", b"b", b"c", b"c")] == [OK, OK, OK, CsError.EXIST]
    assert gets(one, b"1", b"2", b"3", b"4") == [[b"a"], [b"b"], [b"c"], [b"a"]]
    assert one.insert(b"b", call=MsgRequest.GROUP_REMOVE) == OK
    assert one.insert(b"b", call=MsgRequest.GROUP_REMOVE) == CsError.NOT_EXIST
    assert gets(one, b"5", b"6") == [[b"c"], [b"a"]], "the removed member's turn passes to the next"
    assert ring.agree()


def test_full_queues_are_skipped_and_closed_queues_come_last(ring: Ring) -> None:
    one = FakeClient(ring.nodes[0])
    one.group()
    fill(one, b"a", size=1)
    fill(one, b"b", b"c", size=2)
    for name in (b"a", b"b", b"c"):
        one.insert(name)
    one.close(2)
    assert gets(one, b"1", b"2", b"3") == [[b"a"], [b"c"], [b"c"]]
    assert gets(one, b"4", b"5") == [[b"b"], [b"b"]]
    assert one.put(b"6", b"g") == CsError.QUEUE_FULL


def test_local_policies_prefer_queues_open_on_the_senders_node(ring: Ring) -> None:
    one, two, three = map(FakeClient, ring.nodes)
    for group, policy in ((b"g", MsgPolicy.LOCAL_ROUND_ROBIN), (b"h", MsgPolicy.LOCAL_BEST_QUEUE)):
        one.group(policy, group)
    fill(one, b"a")
    fill(two, b"b", b"c")
    for name in (b"a", b"b", b"c"):
        one.insert(name)
        one.insert(name, b"h")
    assert gets(two, b"1", b"2", b"3") == [[b"b"], [b"c"], [b"b"]]
    assert len(gets(three, b"4")[0]) == 1
    two.put(b"long", b"b")
    two.put(b"best", b"h")
    assert ring.nodes[1].waiting(b"c")[-1] == b"best"


def test_broadcast_reaches_every_member_with_room(ring: Ring) -> None:
    one = FakeClient(ring.nodes[0])
    one.group(MsgPolicy.BROADCAST)
    fill(one, b"a", size=1)
    fill(one, b"b")
    one.insert(b"a")
    one.insert(b"b")
    assert gets(one, b"1", b"2") == [[b"a", b"b"], [b"b"]]
    assert one.error(send_request(b"?", b"g", call=MsgRequest.SEND_RECEIVE)) == CsError.INVALID_PARAM


def changes(client: FakeClient) -> list[tuple[int, list[tuple[bytes, int]]]]:
    """Return the member count and the changes of each group notification."""
    found = []
    for event in client.notices(MsgNotice.GROUP_CHANGED):
        head = msg.MSG_GROUP_CHANGED_NOTICE.unpack(event)
        items = [
            msg.MSG_NOTIFICATION.unpack(
                event, msg.MSG_GROUP_CHANGED_NOTICE.size + at * msg.MSG_NOTIFICATION.size
            )
            for at in range(head.notification_count)
        ]
        found.append((head.member_count, [(name_of(item.queue), item.change) for item in items]))
    return found


def test_tracker_that_is_behind_gets_the_net_changes(ring: Ring, monkeypatch) -> None:
    tracker, other = FakeClient(ring.nodes[0]), FakeClient(ring.nodes[1])
    other.group()
    fill(other, b"stays", b"goes", b"returns", b"comes", b"passes")
    for name in (b"stays", b"goes", b"returns"):
        other.insert(name)
    tracker.track(Track.CHANGES)
    with monkeypatch.context() as patch:
        patch.setattr(tracker.node.context, "queued_bytes", lambda client: MSG_NOTICE_BYTES_AHEAD)
        other.insert(b"passes")
        for name in (b"goes", b"returns", b"passes"):
            other.insert(name, call=MsgRequest.GROUP_REMOVE)
        for name in (b"returns", b"comes"):
            other.insert(name)
        other.close(4)
        ring.pass_time(1)
        assert not changes(tracker)
    ring.pass_time(1)
    net = [(b"goes", MsgChange.REMOVED), (b"returns", MsgChange.STATE_CHANGED), (b"comes", MsgChange.ADDED)]
    assert changes(tracker) == [(3, [*net, (b"stays", MsgChange.NO_CHANGE)])]


@pytest.mark.parametrize("closes", [False, True])
def test_notices_of_messages_wait_for_their_reader(ring: Ring, monkeypatch, closes: bool) -> None:
    reader, sender = FakeClient(ring.nodes[0]), FakeClient(ring.nodes[1])
    reader.open(flags=msg.MsgOpenFlag.CREATE | msg.MsgOpenFlag.RECEIVE_CALLBACK)
    with monkeypatch.context() as patch:
        patch.setattr(reader.node.context, "queued_bytes", lambda client: MSG_NOTICE_BYTES_AHEAD)
        for _ in range(3):
            sender.put(b"m")
        assert reader.get() == (OK, b"m")
        ring.pass_time(1)
        assert not reader.notices(MsgNotice.RECEIVED)
    if closes:
        reader.close()
    ring.pass_time(1)
    assert len(reader.notices(MsgNotice.RECEIVED)) == (0 if closes else 2)


def test_tracking_reports_member_changes(ring: Ring) -> None:
    all_of_it, only = FakeClient(ring.nodes[0]), FakeClient(ring.nodes[1])
    all_of_it.group()
    fill(all_of_it, b"a", b"b")
    all_of_it.track(Track.CHANGES)
    only.track(Track.CHANGES_ONLY)
    for name in (b"a", b"b"):
        all_of_it.insert(name)
    all_of_it.close(1)
    all_of_it.insert(b"b", call=MsgRequest.GROUP_REMOVE)
    new, stays, gone, other = MsgChange.ADDED, MsgChange.NO_CHANGE, MsgChange.REMOVED, MsgChange.STATE_CHANGED
    assert changes(all_of_it) == [
        (1, [(b"a", new)]),
        (2, [(b"b", new), (b"a", stays)]),
        (2, [(b"a", other), (b"b", stays)]),
        (1, [(b"b", gone), (b"a", stays)]),
    ]
    assert changes(only) == [
        (1, [(b"a", new)]),
        (2, [(b"b", new)]),
        (2, [(b"a", other)]),
        (1, [(b"b", gone)]),
    ]
    answer = msg.MSG_TRACK_RESPONSE.unpack(only.track(Track.CURRENT, room=5))
    assert (answer.error, answer.member_count, answer.notification_count) == (OK, 1, 1)
    assert msg.MSG_TRACK_RESPONSE.unpack(only.track(Track.CURRENT, name=b"?")).error == CsError.NOT_EXIST
    assert [only.about(MsgRequest.GROUP_TRACK_STOP, b"g") for _ in range(2)] == [OK, CsError.NOT_EXIST]
    assert all_of_it.about(MsgRequest.GROUP_DELETE, b"g") == OK
    assert (changes(all_of_it)[-1], len(changes(only))) == ((0, [(b"a", gone)]), 4)
    assert not ring.nodes[0].msg.table.tracked


def group_notices(client: FakeClient):
    """Return the id, the error and the policy of each notice about a group, in the order of their numbers."""
    events = client.notices(MsgNotice.GROUP_CHANGED) + client.notices(MsgNotice.GROUP_DELETED)
    heads = sorted(map(msg.MSG_GROUP_CHANGED_NOTICE.unpack, events), key=lambda head: head.number)
    return [(head.id, head.error, head.policy) for head in heads]


@pytest.mark.parametrize("members", [(), (b"a",)], ids=["empty", "one queue"])
@pytest.mark.parametrize("case", ["at once", "tracker is behind", "in another partition"])
def test_tracking_of_a_deleted_group_ends_with_one_notice(ring: Ring, members, case, monkeypatch) -> None:
    tracker, other = FakeClient(ring.nodes[0]), FakeClient(ring.nodes[1])
    other.group(MsgPolicy.BROADCAST)
    fill(tracker, *members)
    for name in members:
        other.insert(name)
    tracker.track(Track.CHANGES)
    with monkeypatch.context() as patch:
        if case == "tracker is behind":
            patch.setattr(tracker.node.context, "queued_bytes", lambda client: MSG_NOTICE_BYTES_AHEAD)
        elif case == "in another partition":
            split(ring.nodes, (1,), (2, 3))
        assert other.about(MsgRequest.GROUP_DELETE, b"g") == OK
        assert bool(group_notices(tracker)) is (case == "at once")
    if case == "in another partition":
        (ring,) = split(ring.nodes, (1, 2, 3))
    ring.pass_time(1)
    other.group()
    assert other.about(MsgRequest.GROUP_DELETE, b"g") == OK
    removed = [(MsgNotice.GROUP_CHANGED, OK, MsgPolicy.BROADCAST)] * len(members)
    deleted = MsgNotice.GROUP_DELETED, CsError.NOT_EXIST, MsgPolicy.BROADCAST
    assert (group_notices(tracker), group_notices(other)) == ([*removed, deleted], [])


class Listener:
    """Stands in for the event service and records what is published."""

    def __init__(self) -> None:
        self.heard: list[tuple[list[bytes], int]] = []

    def announce(self, channel: bytes, patterns: list[bytes], data: bytes) -> None:
        assert channel == b"msg"
        self.heard.append((patterns, int.from_bytes(data, "little")))


def test_coordinator_publishes_capacity_notifications(ring: Ring) -> None:
    listeners = [Listener() for _ in ring.nodes]
    for node, listener in zip(ring.nodes, listeners, strict=True):
        node.msg._operations.capacity = Capacity(node.context, listener)
    two = FakeClient(ring.nodes[1])
    fill(two, b"a")
    two.group()
    two.insert(b"a")
    request = msg.MSG_THRESHOLDS_REQUEST, MsgRequest.THRESHOLDS_SET, 1
    assert two.error(pack(*request, MsgThresholds((5,) * 4, (6,) * 4))) == CsError.INVALID_PARAM
    assert two.error(pack(*request, MsgThresholds((5,) * 4, (2,) * 4))) == OK
    for _ in range(6):
        two.put(b"x", b"a")
    for _ in range(5):
        two.get()
    ring.pass_time(0.01)
    assert listeners[0].heard == [
        ([b"a"], MsgCapacity.QUEUE_REACHED),
        ([b"g"], MsgCapacity.GROUP_REACHED),
        ([b"a"], MsgCapacity.QUEUE_AVAILABLE),
        ([b"g"], MsgCapacity.GROUP_AVAILABLE),
    ]
    assert not listeners[1].heard
