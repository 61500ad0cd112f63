"""One partition's snapshot, indexed for the questions that a merge asks about it."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from aisexec.services.msg import messages as m
from aisexec.services.msg.incarnations import SerialRange
from aisexec.services.msg.items import ABSENT, COPY, HEAD, HEAD_SIZE, IDENT_SIZE, cut
from aisexec.services.msg.limits import MSG_REFUSED_MAX
from aisexec.services.msg.table import AwaitedReply, age
from aisexec.services.serials import Key


def ident_of(head: bytes, size: int, queue: Key) -> bytes:
    """Return a message's identity; each copy of a broadcast has its own. `size` includes the head's flags."""
    ident = head[:IDENT_SIZE]
    return ident + repr(queue).encode() if size & COPY else ident


def unions(moved: Iterable[tuple[Key, Key]]) -> dict[Key, Key]:
    """Join all partitions' redirections into sets, and map each queue to the oldest of its set."""
    older: dict[Key, Key] = {}

    def oldest(key: Key) -> Key:
        while key in older:
            key = older[key]
        return key

    for pair in moved:
        first, second = sorted(map(oldest, pair), key=age)
        if first != second:
            older[second] = first
    return {key: oldest(key) for key in older}


def resolve_durable_queues(partitions: Sequence[Partition]) -> tuple[set[Key], set[Key]]:
    """Return the durable queues that survive and those that do not, and discard stale copies of both.

    Rule: only authoritative partitions decide which durable queues exist and what they contain.
    """
    kept: set[Key] = set()
    stale: set[Key] = set()
    for partition in partitions:
        durable = (key for key, entry in partition.queues.items() if entry.durable)
        (kept if partition.is_authoritative else stale).update(durable)
    for partition in partitions:
        if not partition.is_authoritative:
            partition.discard_queues(kept | stale)
    return kept, stale - kept


class Partition:
    """A set of nodes that had the same table before the merge, and their snapshot of it."""

    def __init__(
        self, members: frozenset[int], entries: Iterable[m.Entry], sources: frozenset[int] = frozenset()
    ) -> None:
        """`sources` are the nodes with the newest durable state, or empty if those are not known."""
        self.members = members
        self._is_source = not sources.isdisjoint(members)
        self.is_authoritative = self._is_source or not sources
        """True if this partition's durable queues count in the merge."""
        self.incarnations: dict[int, tuple[SerialRange, ...]] = {}
        """The partition's version vector."""
        self.current: set[int] = set()
        """Nodes whose last range in `incarnations` belongs to their current incarnation."""
        self.moved: dict[Key, Key] = {}
        """Redirections from merged queues to the queue that replaced them."""
        self._unions: Mapping[Key, Key] = {}
        self._of_union: dict[Key, Key] = {}
        """Maps the oldest queue of a merged set to this partition's linked queue in that set."""
        self.queues: dict[Key, m.QueueEntry] = {}
        self.messages: defaultdict[tuple[Key, int], list[bytes]] = defaultdict(list)
        """Chunks of message heads, by queue and priority."""
        self.groups: dict[bytes, m.GroupEntry] = {}
        self.inserted: defaultdict[bytes, dict[Key, Key]] = defaultdict(dict)
        """For each group, its member queues and the operations that inserted them."""
        self.awaited: dict[int, AwaitedReply] = {}
        self.unlinked: set[Key] = set()
        self.refused: dict[Key, None] = {}
        self.discarded: set[Key] = set()
        """Durable queues whose contents in this partition do not count."""
        self.discarded_messages: list[Key] = []
        """The youngest messages of those queues, except broadcasts. Their senders may await a result."""
        self.listed: dict[bytes, bool] = {}
        """Maps the identity of each queued message to whether the partition has its content."""
        for entry in entries:
            self._add(entry)

    def _add(self, entry: m.Entry) -> None:
        match entry:
            case m.AppliedEntry(nodeid, serials, ended):
                self.incarnations[nodeid] = (*self.incarnations.get(nodeid, ()), serials)
                if not ended:
                    self.current.add(nodeid)
            case m.MovedEntry(queue, into):
                self.moved[queue] = into
            case m.QueueEntry():
                self.queues[entry.key] = entry
            case m.HeadsEntry(queue, priority, heads):
                self.messages[queue, priority].append(heads)
            case m.GroupEntry():
                self.groups[entry.name] = entry
            case m.MemberEntry(inserted, queue, group):
                self.inserted[group][queue] = inserted
            case m.UnlinkedEntry(queue):
                self.unlinked.add(queue)
            case m.RefusedEntry(message):
                self.refused[message] = None
            case m.AwaitedEntry(sender_id, nodeid, room):
                self.awaited[sender_id] = AwaitedReply(nodeid, room)

    def follow(self, known_as: Mapping[Key, Key]) -> None:
        """Let each linked queue stand for its whole merged set. `known_as` is the result of `unions`."""
        self._unions = known_as
        self._of_union = {known_as.get(key, key): key for key, entry in self.queues.items() if entry.linked}

    def _in_place_of(self, queue: Key) -> Key | None:
        return self._of_union.get(self._unions.get(queue, queue))

    def index_messages(self, known_as: Mapping[Key, Key]) -> Iterator[None]:
        """Fill `listed`, one chunk of heads in each step. `known_as` is the result of `unions`."""
        for (key, _), chunks in self.messages.items():
            queue = known_as.get(key, key)
            for chunk in chunks:
                for head in cut(chunk):
                    size = HEAD.unpack(head)[2]
                    self.listed[ident_of(head, size, queue)] = not size & ABSENT
                yield

    def discard_queues(self, queues: Iterable[Key]) -> None:
        """Drop this partition's messages in these queues. Its openers of the queues still count."""
        self.discarded.update(queues)
        for place in [place for place in self.messages if place[0] in self.discarded]:
            heads = map(HEAD.unpack, cut(self.messages.pop(place)[-1][-MSG_REFUSED_MAX * HEAD_SIZE :]))
            self.discarded_messages += (Key(node, serial) for serial, node, size in heads if not size & COPY)

    def has_applied(self, nodeid: int, serial: int) -> bool:
        """Return whether this partition has applied an operation."""
        return any(first <= serial <= last for first, last in self.incarnations.get(nodeid, ()))

    def has_dropped(self, queue: Key) -> bool:
        """Return whether this partition has deleted a queue, rather than merged it or never known it."""
        is_merged = queue in self.moved and self._in_place_of(queue) is not None
        return queue not in self.queues and self.has_applied(*queue) and not is_merged

    def has_removed(self, nodeid: int, serial: int, ident: bytes) -> bool:
        """Return whether this partition has applied a Send and does not have its message.

        A refusal counts only in the sender's own partition, because the sender got that partition's result.
        """
        refused = Key(nodeid, serial) in self.refused and nodeid not in self.members
        return self.has_applied(nodeid, serial) and ident not in self.listed and not refused

    def has_read_from_disk(self, other: Partition, queue: Key, message: Key, ident: bytes) -> bool:
        """Return whether this partition has removed a message that `other` loaded from its journal.

        Version vectors do not survive a restart. But if both partitions are sources of durable state, both
        had the same journal, so a loaded message that is missing here has been read here.
        """
        both = self._is_source and other._is_source and self._is_durable(queue) and other._is_durable(queue)
        return both and ident not in self.listed and not other.has_applied(*message)

    def _is_durable(self, queue: Key) -> bool:
        return queue in self.queues and self.queues[queue].durable

    def knows_contents(self, queue: Key) -> bool:
        """Return whether this partition has a valid copy of a queue, or of one that it was merged with."""
        known: Key | None = self.moved.get(queue, queue)
        if known not in self.queues:
            known = self._in_place_of(queue)
        return known in self.queues and known not in self.discarded
