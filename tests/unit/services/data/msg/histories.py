"""Random histories of message engines, with partitions and merges at any moment, even during synchronisation.

Delivery follows Totem's guarantees and no more. Nodes that move to a new ring together deliver the same
messages. Others may miss a message that was in flight when the ring broke, and then all later ones but their
own.
"""

from __future__ import annotations

import random
from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise, permutations, product

from aisexec.config.types.options import ExecutiveOptions
from aisexec.icmap import text
from aisexec.totem.types import Configuration, RingId
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.msg import MsgOpenFlag, MsgRequest
from aisexec_ipc.layouts.sa import pack_name
from tests.unit.services.data.msg.support import (
    FakeClient,
    Node,
    attributes,
    get_request,
    msg,
    pack,
    received,
    send_request,
    wait_request,
)

_QUEUE = 1, attributes((10**7,) * 4), MsgOpenFlag.CREATE, pack_name(b"q")
OPEN_QUEUE = pack(msg.MSG_OPEN_REQUEST, MsgRequest.QUEUE_OPEN, *_QUEUE)
RESTART_CLOCK_OFFSET = 100.0
"""Seconds by which a restarted node's clock is ahead of the others. It exceeds a history's length."""
GET = get_request()
GET_MANY = pack(msg.MSG_GET_MANY_REQUEST, MsgRequest.GET_MANY, 1, 3)
LONG = 20_000
"""Size of the long messages, of which one or two fit into a CONTENTS message."""
CLOSE_QUEUE = pack(msg.MSG_QUEUE_REQUEST, MsgRequest.QUEUE_CLOSE, 1)


@dataclass(eq=False)
class Ring:
    """A set of nodes that share one total order."""

    nodes: list[Node]
    seq: int
    unfinished: list[Node] = field(default_factory=list)
    """Nodes that have not finished their part of the synchronisation."""
    synchronised: bool = False


@dataclass
class Read:
    """The node and step at which a client read a message."""

    node: Node
    at: int


class User(FakeClient):
    """A client that makes one call at a time."""

    def __init__(self, node: Node) -> None:
        super().__init__(node)
        self.call_made = b""
        self.has_open = False


class World:
    """The nodes, their rings, and what their clients have observed."""

    def __init__(self, seed: int, count: int, *, guarantee: str, removal: str, partition: str) -> None:
        self.chance, self.quorum_changes = random.Random(seed), random.Random(f"doubts {seed}")
        self.safe, self.count = guarantee == "safe", count
        self.keys = {"guarantee": guarantee, "removal": removal, "partition": partition}
        self.nodes = [self.new_node(nodeid) for nodeid in range(1, count + 1)]
        self.came: dict[Node, set[int]] = defaultdict(set)
        self.settled: set[Node] = set(self.nodes)
        self.ever: set[Node] = set()
        self.seq = 4
        self.rings: list[Ring] = []
        self.users: list[User] = []
        self.made = 0
        self.step_number = 0
        self.taken: dict[bytes, list[Node]] = {}
        """The acknowledged messages, each with the nodes that held it at the time."""
        self.excused = 0
        """The number of readers that died during a get."""
        self.reads: dict[bytes, list[Read]] = defaultdict(list)
        self.apart: dict[frozenset[int], int] = {}
        """The last step at which each pair of nodes was in different rings."""

    def new_node(self, nodeid: int, now: float = 1.0) -> Node:
        node = Node(nodeid, now)
        for key, value in self.keys.items():
            node.context.map.set(f"msg.{key}", text(value))
        node.context.options = ExecutiveOptions(votequorum=True)
        node.msg.start()
        return node

    # Rings.

    def form(self, *parts: Iterable[Node]) -> None:
        """Form new rings. Nodes from the same old ring that end up together move as a group."""
        self._record_separations()
        old, self.rings = self.rings, []
        for ring in old:
            self._break(ring, parts := [list(part) for part in parts])
        for part in parts:
            members = sorted(part, key=lambda node: node.nodeid)
            self.seq += 4
            ring = Ring(members, self.seq, list(members))
            self.rings.append(ring)
            ids = tuple(node.nodeid for node in members)
            for node in members:
                if not old:
                    self._transitional(node, [node])
                self._install(node, ids, ring)
        self._record_separations()

    def ring_of(self, node: Node) -> Ring:
        return next(ring for ring in self.rings if node in ring.nodes)

    def _record_separations(self) -> None:
        for ring, other in permutations(self.rings, 2):
            for pair in product(ring.nodes, other.nodes):
                self.apart[frozenset(node.nodeid for node in pair)] = self.step_number

    def _break(self, ring: Ring, parts: Sequence[Sequence[Node]]) -> None:
        chance, wire = self.chance, []
        agreeing = not ring.synchronised
        for _ in range(chance.choice((0, 0, 1, 3, 6))):
            sender = chance.choice(ring.nodes)
            queue = sender.context.urgent if agreeing else sender.context.ordinary
            if queue:
                wire.append((sender, queue.popleft()))
        everywhere = chance.randint(0, len(wire))
        over = agreeing and not ring.unfinished and not wire
        for part in parts:
            group = [node for node in ring.nodes if node in part]
            if not group:
                continue
            if over and chance.random() < 0.5:
                self._activate(group)
                if chance.random() < 0.5:
                    self._resume(group, ring)
            first = chance.randint(0, everywhere if self.safe else len(wire))
            whole = chance.randint(max(first, everywhere if self.safe else 0), len(wire))
            for sender, message in wire[:first]:
                self._deliver(group, sender, message)
            for node in group:
                self._transitional(node, group)
            for number, (sender, message) in enumerate(wire[first:], first):
                if number < whole or sender in group:
                    self._deliver(group, sender, message)

    def _transitional(self, node: Node, group: Sequence[Node]) -> None:
        members = {one.nodeid for one in group}
        self.came[node] = members if node in self.settled else members & self.came[node]
        node.context.between = True
        node.msg.on_configuration(Configuration(True, tuple(sorted(members)), (), (), RingId(1, self.seq)))

    def _install(self, node: Node, ids: tuple[int, ...], ring: Ring) -> None:
        if node in self.ever:
            self.settled.discard(node)
        ring_id = RingId(min(ids), ring.seq)
        context = node.context
        context.between, context.synchronising = False, True
        context.members, context.aisexec_members = ids, frozenset(ids)
        context.quorate = 2 * len(ids) > self.count
        node.msg.on_configuration(Configuration(False, ids, (), (), ring_id))
        node.msg.sync_init(sorted(self.came[node] & set(ids)), ids, ring_id)

    def _activate(self, nodes: Iterable[Node]) -> None:
        for node in nodes:
            node.msg.sync_activate()
            self.settled.add(node)
            self.ever.add(node)

    def _resume(self, nodes: Iterable[Node], ring: Ring) -> None:
        ring.synchronised = True
        for node in nodes:
            node.context.synchronising = False
            node.context.ordinary += node.context.urgent
            node.context.urgent.clear()
            node.msg.on_synchronised()

    def _deliver(self, group: Iterable[Node], sender: Node, message: bytes) -> None:
        for node in group:
            node.deliver(sender.nodeid, message)

    def turn(self, ring: Ring) -> bool:
        """Deliver one message from each node and pass the token. Return False if all were idle."""
        if not ring.synchronised:
            self._agree(ring)
            return True
        some = False
        for sender in self.chance.sample(ring.nodes, len(ring.nodes)):
            if sender.context.ordinary:
                some = True
                self._deliver(ring.nodes, sender, sender.context.ordinary.popleft())
            if sender.msg.wants_token:
                sender.msg.on_token_passed()
        return some

    def _agree(self, ring: Ring) -> None:
        for sender in ring.nodes:
            if sender.context.urgent:
                self._deliver(ring.nodes, sender, sender.context.urgent.popleft())
        ring.unfinished = [node for node in ring.unfinished if not node.msg.sync_process()]
        if not ring.unfinished and not any(node.context.urgent for node in ring.nodes):
            self._activate(ring.nodes)
            self._resume(ring.nodes, ring)

    def crash(self, node: Node) -> None:
        """Crash and restart a node, and form new rings."""
        ring, place = self.ring_of(node), self.nodes.index(node)
        ring.nodes.remove(node)
        ring.unfinished = [one for one in ring.unfinished if one is not node]
        gone = [user for user in self.users if user.node is node]
        self.excused += sum(user.call_made == GET for user in gone)
        fresh = self.nodes[place] = self.new_node(node.nodeid, node.context.now + RESTART_CLOCK_OFFSET)
        self.settled.add(fresh)
        self.users = [user for user in self.users if user.node is not node]
        self.users += [User(fresh) for _ in gone]
        self.rings = [*(one for one in self.rings if one.nodes), Ring([fresh], 0, [fresh])]
        self.part()

    def part(self) -> None:
        """Form a random set of new rings."""
        count = self.chance.choice((1, 2, 2, 3))
        side = {node: self.chance.randrange(count) for node in self.nodes}
        parts = ([node for node in self.nodes if side[node] == part] for part in range(count))
        self.form(*filter(None, parts))

    def toggle_quorum(self) -> None:
        """Toggle the quorum of a majority ring without a membership change, as a quorum device can."""
        for ring in self.rings:
            if ring.synchronised and 2 * len(ring.nodes) > self.count:
                quorate = not ring.nodes[0].context.quorate
                for node in ring.nodes:
                    node.context.quorate = quorate
                    node.msg.on_quorum_changed()

    # Clients.

    def use(self, user: User) -> None:
        """Make a client's next random call, unless it is waiting for a response."""
        self.collect(user)
        if user.call_made:
            return
        chance = self.chance
        what = chance.random()
        if what < 0.5:
            self.made += 1
            data = b"%d" % self.made + bytes(chance.choice((0, 0, LONG)))
            user.call_made = send_request(data, priority=chance.choice((0, 1, 1)))
        elif not user.has_open:
            user.call_made = OPEN_QUEUE
        elif what < 0.95:
            user.call_made = GET if what < 0.9 else GET_MANY
        else:
            user.call_made = CLOSE_QUEUE
        user.send(user.call_made)
        self.collect(user)

    def collect(self, user: User) -> None:
        """Record a client's response, if it has arrived."""
        for answer in user.answers():
            call, user.call_made = user.call_made, b""
            error = CsError(RESPONSE_HEADER.unpack(answer).error)
            if call == OPEN_QUEUE:
                user.has_open = error is CsError.OK
            elif call == CLOSE_QUEUE:
                user.has_open = False
            elif call == GET and (ticket := msg.MSG_RECEIVED_RESPONSE.unpack(answer).ticket):
                # A queue that cannot be read answers through a ticket, even if the call does not wait.
                user.call_made = call
                user.send(wait_request(ticket))
            elif call == GET:
                user.has_open = error is not CsError.BAD_HANDLE
                if error is CsError.OK:
                    self.reads[received(answer)[1]].append(Read(user.node, self.step_number))
            elif call == GET_MANY:
                user.has_open = error is not CsError.BAD_HANDLE
                for one in msg.split_responses(answer):
                    self.reads[received(one)[1]].append(Read(user.node, self.step_number))
            elif error is CsError.OK:
                holders = self.ring_of(user.node).nodes if self.safe else [user.node]
                self.taken[call[msg.MSG_SEND_REQUEST.size :]] = list(holders)

    # Running and checking.

    def run(self, steps: int, *, crashes: int = 0) -> None:
        """Run random calls, partitions and merges with `crashes` node crashes, and then heal the cluster."""
        dying = self.chance.sample(range(1, steps), crashes)
        chance = self.chance
        self.form(self.nodes)
        self.users = [User(node) for node in self.nodes for _ in range(2)]
        for self.step_number in range(1, steps):
            self.use(chance.choice(self.users))
            for ring in self.rings:
                for _ in range(chance.choice((0, 1, 2))):
                    self.turn(ring)
            for node in self.nodes:
                node.context.pass_time(chance.choice((0.0001, 0.0001, 0.003)))
            for user in self.users:
                self.collect(user)
            if self.step_number in dying:
                self.crash(chance.choice(self.nodes))
            elif chance.random() < 0.05:
                self.part()
            if self.quorum_changes.random() < 0.2:
                self.toggle_quorum()
        self.form(self.nodes)
        for _ in range(200):
            for node in self.nodes:
                node.context.pass_time(0.01)
            if not self.turn(self.rings[0]):
                break
        for user in self.users:
            self.collect(user)

    def agree(self) -> None:
        """Assert that all nodes have the same state and have reported no anomaly."""
        contents = [node.content() for node in self.nodes]
        assert all(content == contents[0] for content in contents), contents
        assert not any(node.anomalies for node in self.nodes), [node.anomalies for node in self.nodes]

    def check(self) -> None:
        """Assert that no acknowledged message is lost, and none is read twice by nodes that stayed together.
        """
        self.agree()
        waiting = set(self.nodes[0].waiting()) if b"q" in self.nodes[0].msg.table.names else set()
        assert b"(not here)" not in waiting
        lost = [
            data[:9]
            for data, holders in self.taken.items()
            if data not in self.reads and data not in waiting and any(node in self.nodes for node in holders)
        ]
        assert len(lost) <= self.excused * (self.keys["removal"] == "first"), f"lost: {lost}"
        immortal = all(node.context.now < RESTART_CLOCK_OFFSET for node in self.nodes)
        """After a crash, the only nodes that knew of a read may have forgotten it."""
        once = immortal and self.keys["removal"] == "first" and self.keys["partition"] == "wait"
        again = [
            data
            for data in self.reads.keys() & waiting
            if once or all(read.node in self.nodes for read in self.reads[data])
        ]
        assert not again, f"read, and still there: {[data[:9] for data in again]}"
        for data, reads in self.reads.items():
            for one, other in pairwise(reads):
                both = frozenset((one.node.nodeid, other.node.nodeid))
                together = self.apart.get(both, -1) < one.at and one.node in self.nodes
                if once or together:
                    raise AssertionError(f"{data[:9]!r} was read twice: {one.at}, {other.at}")
