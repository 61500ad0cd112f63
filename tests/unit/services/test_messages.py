"""An aisexec node must send the same service messages as the corosync node that it replaces.

Each capture holds all messages of a corosync ring in total order. They are delivered to a daemon that plays
one of the nodes, and its multicasts are compared with those of that node.
"""

from __future__ import annotations

import struct
from collections import Counter, deque
from collections.abc import Callable, Iterator, Sequence
from types import SimpleNamespace
from typing import Any, NamedTuple

import pytest

from aisexec.config.types.quorum import QuorumOptions
from aisexec.node.executive import Executive, ExecutiveOptions
from aisexec.node.outgoing import Outgoing
from aisexec.node.sync import Sync
from aisexec.services.base import messages
from aisexec.totem import wire
from aisexec.totem.assembly import Assembly
from aisexec.totem.membership_report import CompletedChange
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.layout import Layout
from tests.harness.requests import Memory
from tests.harness.simulated import FAST
from tests.wire.pcap import datagrams


class Sent(NamedTuple):
    """One service message from a packet capture."""

    nodeid: int
    group: bytes
    body: bytes


def rings(name: str) -> dict[RingId, list[Sent]]:
    """Return each ring's multicasts in total order, without duplicates and recovered messages."""
    packets: dict[RingId, dict[int, tuple[int, bytes]]] = {}
    for datagram in datagrams(name):
        frame = datagram.payload
        if wire.check_header(frame) is not wire.FrameType.MCAST:
            continue
        header, mcast = wire.HEADER.unpack(frame), wire.MCAST.unpack(frame)
        if header.encapsulated == wire.Encapsulated.PLAIN:
            ring = packets.setdefault(mcast.ring_id, {})
            ring[mcast.seq] = (header.nodeid, frame[wire.MCAST_SIZE :])
    return {ring: list(whole_messages(packets[ring])) for ring in sorted(packets, key=lambda r: r.seq)}


def whole_messages(packets: dict[int, tuple[int, bytes]]) -> Iterator[Sent]:
    found: list[Sent] = []

    def collect(nodeid: int, message: bytes) -> None:
        data = bytes(message)
        count, length = struct.unpack_from("<HH", data)
        assert count == 1
        found.append(Sent(nodeid, data[4 : 4 + length], data[4 + length :]))

    assembly = Assembly(collect)
    for seq in sorted(packets):
        nodeid, payload = packets[seq]
        assembly.packet(nodeid, memoryview(payload))
    yield from found


LAYOUTS: dict[int, Layout[Any]] = {
    messages.exec_id(0, 0): messages.CMAP_MCAST,
    messages.exec_id(1, 1): messages.CFG_KILL_NODE,
    messages.exec_id(2, 0): messages.CPG_PROC,
    messages.exec_id(2, 1): messages.CPG_PROC,
    messages.exec_id(2, 2): messages.CPG_JOINLIST_HEAD,
    messages.exec_id(2, 3): messages.CPG_MCAST,
    messages.exec_id(2, 5): messages.CPG_DOWNLIST,
    messages.exec_id(5, 0): messages.VOTE_NODE_INFO,
    messages.exec_id(5, 1): messages.VOTE_RECONFIGURE,
}
SYNC_LAYOUTS: dict[int, Layout[Any]] = {0: messages.BARRIER, 1: messages.SERVICE_BUILD}


def meaning(group: bytes, body: bytes) -> tuple[object, ...]:
    """Return the significant content of a message, without padding and unused list entries."""
    ident = messages.EXEC_HEADER.unpack(body).id
    layout = (SYNC_LAYOUTS if group == messages.GROUP_SYNC else LAYOUTS)[ident]
    head = layout.unpack(body)
    rest: list[object] = []
    if layout is messages.CPG_DOWNLIST:
        head = head._replace(nodeids=head.nodeids[: head.left_nodes])
    elif layout is messages.SERVICE_BUILD:
        entries, unused = (
            head.service_list[: head.service_list_entries],
            head.service_list[head.service_list_entries :],
        )
        mark = len(messages.AISEXEC_MARK)
        assert not any(unused[: -mark - 3])
        assert unused[-mark - 3] in (0, messages.PROTOCOL_LEVEL)
        assert unused[-mark - 2] in (0, messages.HAS_CHARTERS)
        assert unused[-mark - 1] in (0, messages.ARRIVING)
        assert unused[-mark:] in ((0,) * mark, messages.AISEXEC_MARK)
        head = head._replace(service_list=entries)
    elif layout is messages.CPG_JOINLIST_HEAD:
        for offset in range(layout.size, len(body), messages.CPG_JOINLIST_ENTRY.size):
            rest.append(messages.CPG_JOINLIST_ENTRY.unpack(body, offset))
    elif layout is messages.CMAP_MCAST:
        item = messages.CMAP_ITEM.unpack(body, layout.size)
        rest += [item, body[layout.size + messages.CMAP_ITEM.size :]]
    return (group, len(body), head, *rest)


class StageTotem:
    """A stub for Totem that records multicasts and delivers tokens on demand."""

    def __init__(self) -> None:
        self.sent: deque[tuple[bytes, bytes]] = deque()
        self.token_wanted = False
        self.ring_id = RingId(0, 0)
        self.members = tuple(range(1, 10))
        connectivity = SimpleNamespace(heard_since=lambda when: frozenset())
        self.core = SimpleNamespace(effects=[], widen=lambda wide: None, connectivity=connectivity)

    def submit(
        self, group: bytes, parts: Sequence[bytes], *, safe: bool = False, tentative: bool = False
    ) -> bool:
        self.sent.append((group, b"".join(parts)))
        return True

    def call_when_token_passed(self) -> None:
        self.token_wanted = True

    def synchronised(self) -> None: ...

    def start(self, now: float) -> None: ...

    def explain_change(self) -> CompletedChange:
        return CompletedChange("", 0.0, "the start", {})

    def take_effects(self) -> list[object]:
        return []


OURS = 13
"""The lowest id of a service that corosync does not have."""


class Shadow:
    """A daemon that replaces one node of a capture and runs the same services as that node."""

    def __init__(self, nodeid: int) -> None:
        options = ExecutiveOptions(votequorum=True, quorum=QuorumOptions(expected_votes=3))
        self.nodeid = nodeid
        self.totem = StageTotem()
        self.executive = Executive(FAST, nodeid, 0, options, Memory())
        self.executive.totem = self.totem  # type: ignore[assignment]
        known = {number: one for number, one in self.executive.services.items() if number < OURS}
        self.executive.services = known
        self.executive.sync = sync = Sync(self.executive, list(known.values()))
        self.executive.outgoing = Outgoing(self.executive.totem, sync, Counter())
        # A node without aisexec's own services would be refused as outdated.
        sync.members_with = lambda service: sync.aisexec_members  # type: ignore[method-assign]
        self.executive.start(0.0)
        self.sent_ids: list[int] = []

    def play(
        self, ring: RingId, members: tuple[int, ...], trans: tuple[int, ...], script: list[Sent]
    ) -> None:
        """Replay one ring, and fail if our messages differ from those of the captured node."""
        self.install(ring, members, trans)
        for nodeid, group, body in script:
            if nodeid == self.nodeid:
                self._compare(group, body)
            self.deliver(nodeid, group, body)

    def install(self, ring: RingId, members: tuple[int, ...], trans: tuple[int, ...]) -> None:
        self._do(self.executive.configuration, Configuration(True, trans, (), (), ring))
        self._do(self.executive.configuration, Configuration(False, members, (), (), ring))

    def deliver(self, nodeid: int, group: bytes, body: bytes) -> None:
        self._do(self.executive.deliver, group, nodeid, body)

    def _compare(self, group: bytes, body: bytes) -> None:
        ident = messages.EXEC_HEADER.unpack(body).id
        if group == messages.GROUP_SERVICES and ident not in UNPROMPTED:
            return  # triggered by a client or an operator
        assert self.totem.sent, f"node {self.nodeid} sent {ident:#x}, ours nothing"
        assert meaning(*self.totem.sent.popleft()) == meaning(group, body)
        self.sent_ids.append(ident if group == messages.GROUP_SERVICES else -1 - ident)

    def _do(self, call: Callable[..., None], *args: object) -> None:
        call(*args)
        while self.totem.token_wanted:
            self.totem.token_wanted = False
            self.executive.token_passed()


def rehearse(ring: RingId, shadows: Sequence[Shadow], trans: tuple[int, ...]) -> None:
    """Form a ring of aisexec nodes only, delivering all messages until none are left."""
    members = tuple(s.nodeid for s in shadows)
    for shadow in shadows:
        shadow.install(ring, members, trans)
    while any(s.totem.sent for s in shadows):
        for speaker in shadows:
            while speaker.totem.sent:
                group, body = speaker.totem.sent.popleft()
                for shadow in shadows:
                    shadow.deliver(speaker.nodeid, group, body)
    assert not any(s.executive.sync.running for s in shadows)


UNPROMPTED = {messages.exec_id(0, 0), messages.exec_id(2, 2), messages.exec_id(2, 5), messages.exec_id(5, 0)}
"""The messages that a node sends of its own accord (docs/protocol/totem.md 13.7)."""


def members_of(scripts: dict[RingId, list[Sent]]) -> dict[RingId, tuple[int, ...]]:
    """Return the members of each ring: the nodes that sent a service build for it.

    A short-lived ring has no messages of its own; its builds arrive with those of the next ring.
    """
    members: dict[RingId, set[int]] = {}
    for script in scripts.values():
        for nodeid, group, body in script:
            if group == messages.GROUP_SYNC and messages.EXEC_HEADER.unpack(body).id == 1:
                members.setdefault(messages.SERVICE_BUILD.unpack(body).ring_id, set()).add(nodeid)
    return {ring: tuple(sorted(members[ring])) for ring in sorted(members, key=lambda r: r.seq)}


@pytest.mark.parametrize(
    ("name", "nodeid"),
    [(name, nodeid) for name in ("udp-formation", "udpu-formation") for nodeid in (1, 2, 3)],
)
def test_ring_formation_messages_match_corosync(name: str, nodeid: int) -> None:
    shadow = Shadow(nodeid)
    last: dict[int, RingId] = {}
    scripts = rings(name)
    for ring, members in members_of(scripts).items():
        trans = tuple(n for n in members if last.get(n) == last.get(nodeid) is not None)
        if nodeid in members:
            shadow.play(ring, members, trans, scripts.get(ring, []))
        last.update(dict.fromkeys(members, ring))
    # At the least one whole synchronisation: service build, five barriers' worth of services.
    assert shadow.sent_ids.count(-2) >= 1
    assert shadow.sent_ids.count(-1) >= 4
    assert shadow.sent_ids.count(messages.exec_id(5, 0)) >= 3
    assert not shadow.totem.sent


@pytest.mark.parametrize(
    ("name", "first", "nodeids"),
    [
        ("udp-node-failure", RingId(1, 9), (1, 2)),
        ("udp-leave", RingId(1, 30), (1, 3)),
        ("udp-cpg-members-partition-merge", RingId(1, 13), (1, 2, 3)),
    ],
)
def test_membership_change_messages_match_corosync(
    name: str, first: RingId, nodeids: tuple[int, ...]
) -> None:
    shadows = {n: Shadow(n) for n in (1, 2, 3)}
    rehearse(first, list(shadows.values()), ())
    member = next((join for join in joinlist_entries(name)), None)
    if member is not None:  # node 2's program had joined before the capture begins
        header = messages.ExecHeader(messages.exec_id(2, 0), messages.CPG_PROC.size)
        join = messages.CPG_PROC.pack(messages.CpgProc(header, member.group, member.pid, 1))
        for shadow in shadows.values():
            shadow.deliver(2, messages.GROUP_SERVICES, join)
    last = dict.fromkeys((1, 2, 3), first)
    scripts = rings(name)
    for ring, members in members_of(scripts).items():
        for n in {1, 2, 3} - set(members):
            if n in nodeids:  # alone; the capture does not show it
                last[n] = RingId(n, ring.seq)
                rehearse(last[n], [shadows[n]], (n,))
        for n in set(members):
            trans = tuple(other for other in members if last[other] == last[n])
            shadows[n].play(ring, members, trans, scripts[ring])
        last.update(dict.fromkeys(members, ring))
    for n in nodeids:
        assert shadows[n].sent_ids.count(messages.exec_id(2, 5)) >= 1
        assert shadows[n].sent_ids.count(messages.exec_id(5, 0)) >= 2
        assert not shadows[n].totem.sent
    if member is not None:
        assert messages.exec_id(2, 2) in shadows[2].sent_ids
        tables = [list(s.executive.services[2].processes) for s in shadows.values()]  # type: ignore[attr-defined]
        assert tables == [[(2, member.pid, b"gA")]] * 3


def joinlist_entries(name: str) -> Iterator[messages.CpgJoinlistEntry]:
    for script in rings(name).values():
        for _, group, body in script:
            joinlist = messages.exec_id(2, 2)
            if group == messages.GROUP_SERVICES and messages.EXEC_HEADER.unpack(body).id == joinlist:
                yield messages.CPG_JOINLIST_ENTRY.unpack(body, messages.CPG_JOINLIST_HEAD.size)


@pytest.mark.parametrize("name", ["udp-cpg-members-partition-merge", "udp-admin", "udp-leave"])
def test_layouts_round_trip_corosync_messages(name: str) -> None:
    """Decoding and encoding again must give the same bytes, apart from padding."""
    kinds = set()
    for script in rings(name).values():
        for _, group, body in script:
            ident = messages.EXEC_HEADER.unpack(body).id
            layout = (SYNC_LAYOUTS if group == messages.GROUP_SYNC else LAYOUTS).get(ident)
            if layout is None:
                continue
            kinds.add((group, ident))
            again = layout.pack(layout.unpack(body))
            for start, end in leaves(layout):
                assert again[start:end] == body[start:end]
            header = messages.EXEC_HEADER.unpack(body)
            assert header.size == len(body)
    assert len(kinds) >= 5


def leaves(layout: Layout[Any], base: int = 0) -> Iterator[tuple[int, int]]:
    for field in layout.fields:
        inner = getattr(field.kind, "layout", None)
        if inner is not None:
            yield from leaves(inner, base + field.offset)
        else:
            yield base + field.offset, base + field.offset + field.size
