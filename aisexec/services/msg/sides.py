"""What each part of the nodes knows when they meet."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from aisexec.services.exchange import Version
from aisexec.services.msg.entries import (
    DURABLE,
    Entry,
    Kind,
    QueueEntry,
    member_in,
    moved_to,
    queue_in,
    room_in,
    seen_in,
)
from aisexec.services.msg.items import ABSENT, COPY, HEAD, HEAD_SIZE, IDENT_SIZE, cut
from aisexec.services.msg.limits import MSG_REFUSED_MAX
from aisexec.services.msg.seen import Seen
from aisexec.services.msg.table import Asked, age
from aisexec.services.serials import Key


def ident_of(head: bytes, size: int, queue: Key) -> bytes:
    """What a message is known by; if other queues have got it, too, each copy by itself.

    size: with its flags.
    """
    ident = head[:IDENT_SIZE]
    return ident + repr(queue).encode() if size & COPY else ident


def durable_queues(sides: Sequence[Side]) -> tuple[set[Key], set[Key]]:
    """Those that there are, and those that only sides have whose durable state does not count."""
    found: tuple[set[Key], set[Key]] = set(), set()
    for side in sides:
        durable = (key for key, (entry, _) in side.queues.items() if entry.reached & DURABLE)
        found[not side.counts].update(durable)
    there, others = found
    for side in sides:
        if not side.counts:
            side.be_silent_of(there | others)
    return there, others - there


def unions(moved: Iterable[tuple[Key, Key]]) -> dict[Key, Key]:
    """Queues that have become one, here or there: each with the oldest of them."""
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


class Side:
    """One part."""

    def __init__(self, version: Version[Entry]) -> None:
        self.members = version.members
        self.lives: dict[int, tuple[Seen, ...]] = {}
        """See aisexec.services.msg.seen."""
        self.living: set[int] = set()
        """Nodes that have ordered something in their present life."""
        self.moved: dict[Key, Key] = {}
        """Queues that have become one with another."""
        self._unions: Mapping[Key, Key] = {}
        self._of_union: dict[Key, Key] = {}
        """See `follow`."""
        self.queues: dict[Key, tuple[QueueEntry, bytes]] = {}
        self.messages: defaultdict[tuple[Key, int], list[bytes]] = defaultdict(list)
        """By queue and priority, as entries have them."""
        self.groups: dict[bytes, Entry] = {}
        self.inserted: defaultdict[bytes, dict[Key, Key]] = defaultdict(dict)
        """Of each group the queues, and the operations that inserted them."""
        self.asked: dict[int, Asked] = {}
        self.unlinked: set[Key] = set()
        self.refused: dict[Key, None] = {}
        self.counts = True
        """What it has of durable state does."""
        self.has_newest = False
        """And it is known to be the same as that of others who have, but for what was done as rings broke."""
        self.silent_of: set[Key] = set()
        """Durable queues of which it does not."""
        self.last_dropped: list[Key] = []
        """The youngest messages in those that no other queue has: their senders may wait for an answer."""
        self.listed: dict[bytes, bool] = {}
        """Messages that it has, and whether whole; see `look`."""
        for entry in version.entries:
            self._add(entry)

    def _add(self, entry: Entry) -> None:
        match entry.kind:
            case Kind.SEEN:
                self.lives[entry.key.nodeid] = (*self.lives.get(entry.key.nodeid, ()), seen_in(entry))
                if not entry.detail:
                    self.living.add(entry.key.nodeid)
            case Kind.MOVED:
                self.moved[entry.key] = moved_to(entry)
            case Kind.QUEUE:
                self.queues[entry.key] = queue_in(entry)
            case Kind.MESSAGES:
                self.messages[entry.key, entry.priority].append(entry.body)
            case Kind.GROUP:
                self.groups[entry.body] = entry
            case Kind.MEMBER:
                queue, group = member_in(entry)
                self.inserted[group][queue] = entry.key
            case Kind.UNLINKED:
                self.unlinked.add(entry.key)
            case Kind.REFUSED:
                self.refused[entry.key] = None
            case Kind.ASKED:
                self.asked[entry.key.serial] = Asked(entry.key.nodeid, room_in(entry))

    def follow(self, known_as: Mapping[Key, Key]) -> None:
        """Its queues stand for all that are one with them for some part: see `unions`."""
        self._unions = known_as
        self._of_union = {known_as.get(key, key): key for key, (one, _) in self.queues.items() if one.linked}

    def _in_place_of(self, queue: Key) -> Key | None:
        return self._of_union.get(self._unions.get(queue, queue))

    def has_dropped(self, queue: Key) -> bool:
        """It was unlinked here, or has expired."""
        is_united = queue in self.moved and self._in_place_of(queue) is not None
        return queue not in self.queues and self.saw(*queue) and not is_united

    def look(self, moved: Mapping[Key, Key]) -> Iterator[None]:
        """Find out what it has, step by step.  moved: by what any part knows."""
        for (key, _), chunks in self.messages.items():
            queue = moved.get(key, key)
            for chunk in chunks:
                for head in cut(chunk):
                    size = HEAD.unpack(head)[2]
                    self.listed[ident_of(head, size, queue)] = not size & ABSENT
                yield

    def be_silent_of(self, queues: Iterable[Key]) -> None:
        """Others know better what is in them; who has them open here is true all the same."""
        self.silent_of.update(queues)
        for place in [place for place in self.messages if place[0] in self.silent_of]:
            heads = map(HEAD.unpack, cut(self.messages.pop(place)[-1][-MSG_REFUSED_MAX * HEAD_SIZE :]))
            self.last_dropped += (Key(nodeid, serial) for serial, nodeid, size in heads if not size & COPY)

    def saw(self, nodeid: int, serial: int) -> bool:
        """It has carried out this operation."""
        return any(seen.first <= serial <= seen.last for seen in self.lives.get(nodeid, ()))

    def dropped(self, nodeid: int, serial: int, ident: bytes) -> bool:
        """It had this message, or has told the sender that there is no room."""
        refused = Key(nodeid, serial) in self.refused and nodeid not in self.members
        return self.saw(nodeid, serial) and ident not in self.listed and not refused

    def has_read(self, other: Side, queue: Key, message: Key, ident: bytes) -> bool:
        """Another side has this message from its disks: so this one had it, too, though nobody remembers."""
        both = self.has_newest and other.has_newest and self._is_durable(queue) and other._is_durable(queue)
        return both and ident not in self.listed and not other.saw(*message)

    def _is_durable(self, queue: Key) -> bool:
        return queue in self.queues and bool(self.queues[queue][0].reached & DURABLE)

    def knew(self, queue: Key) -> bool:
        """What was in the queue is there yet, or was taken out, maybe in the one with which it is one now."""
        known: Key | None = self.moved.get(queue, queue)
        if known not in self.queues:
            known = self._in_place_of(queue)
        return known in self.queues and known not in self.silent_of
