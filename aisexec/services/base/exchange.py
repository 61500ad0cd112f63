"""The state exchange that replicated services run after each membership change.

Every member announces the origin of its state. If the origins differ, one member of each origin, normally
the lowest, multicasts its state. The service defines the entries and how they are merged. A service that
merges before its barrier has each sender repeat its announcement, to mark the end of its entries.

The announcement has the epoch of the newest quorate ring that its sender knows of (see `newest_quorum`), and
the sender's *origin*: the ring in which it was last synchronised, and the lowest node that has stayed with it
since. Members with the same origin have the same state. Entries travel in messages of about 32 KiB, each of
which repeats the announcement.

The state with the highest epoch takes precedence. A power cut can take back ring ids, so an outdated table
can win. Mutual exclusion does not depend on the winner, because the members report what they hold (rule
REPORT in docs/internals/ledger.md).
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Annotated, Final, Generic, NamedTuple, TypeVar

from aisexec.services.base.messages import EXEC_HEADER, ExecHeader
from aisexec.services.base.slices import Slices
from aisexec_ipc.layout import U32, U64, Layout, Nested

E = TypeVar("E")

STATE_PART_BYTES: Final = 32 * 1024
"""Size in bytes at which a state message is full and gets no further entry."""


class Origin(NamedTuple):
    """Identifies a replica's state: the ring in which it was last synchronised, and the nodes that share it.

    A node that has never been synchronised has an origin of its own.
    """

    ring_seq: int
    nodeid: int
    """The lowest id among the nodes that have stayed together since that ring."""


class State(NamedTuple):
    """A member's announcement in the state exchange. It also precedes the entries in each message."""

    ring_seq: int
    quorate_ring: int
    """Epoch of the newest quorate ring that the sender knows of."""
    latest: int
    """A value defined by the service, such as its highest counter or its configuration version."""
    origin: Origin


class StateHead(NamedTuple):
    """The wire layout of a State."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    ring_seq: U64
    quorate_ring: U64
    latest: U64
    origin_seq: U64
    origin_nodeid: U32


STATE_HEAD = Layout(StateHead, align=0)


class Version(NamedTuple, Generic[E]):
    """One distinct state in an exchange, and the members that have it."""

    quorate_ring: int
    """Epoch of the newest quorate ring that any of these members knows of."""
    members: frozenset[int]
    entries: Sequence[E]


def pack_state(ident: int, state: State, entries: bytes = b"") -> bytes:
    """Return a state message with the executive message id `ident`."""
    header = ExecHeader(ident, STATE_HEAD.size + len(entries))
    return STATE_HEAD.pack(StateHead(header, *state[:3], *state.origin)) + entries


def unpack_state(message: bytes) -> tuple[State, bytes]:
    """Return the announcement and the packed entries of a state message."""
    head = STATE_HEAD.unpack(message)
    state = State(head.ring_seq, head.quorate_ring, head.latest, Origin(head.origin_seq, head.origin_nodeid))
    return state, message[STATE_HEAD.size :]


def parts(entries: Iterable[bytes], bytes_max: int = STATE_PART_BYTES) -> Iterator[bytes]:
    """Join packed entries into chunks, ending each chunk once it has reached `bytes_max` bytes."""
    part: list[bytes] = []
    size = 0
    for entry in entries:
        part.append(entry)
        size += len(entry)
        if size >= bytes_max:
            yield b"".join(part)
            part, size = [], 0
    if part:
        yield b"".join(part)


class Exchange(Generic[E]):
    """One node's side of the state exchange in one ring."""

    def __init__(
        self,
        nodeid: int,
        ident: int,
        own: State,
        entries: Callable[[], Iterable[bytes]],
        unpack: Callable[[bytes], Iterable[E]],
        preferred: frozenset[int] = frozenset(),
    ) -> None:
        """`ident` is the message id. `entries` yields our packed entries; `unpack` decodes a chunk.

        The `preferred` nodes come before those with lower ids as the sender of our origin. All members of
        that origin must name the same ones. The other members do not know them, so `complete` cannot be used.
        """
        self._preferred = preferred
        self._nodeid = nodeid
        self._ident = ident
        self._own = own
        self._entries = entries
        self._unpack = unpack
        self._announced = False
        self._unsent: Iterator[bytes] | None = None
        self._part = b""
        self._states: dict[int, State] = {}
        self._received: dict[Origin, list[E]] = {}
        self._has_marked_end = False
        self._ended: set[int] = set()
        """The nodes that have marked the end of their entries."""

    def send_next(self, members: frozenset[int], multicast: Callable[[list[bytes]], bool]) -> bool:
        """Send the next message, if any. Called at each token visit; returns True when all is sent."""
        if not self._announced:
            self._announced = multicast([pack_state(self._ident, self._own)])
        if not self._announced or not members <= self._states.keys():
            return False
        if self._unsent is None:
            self._unsent = parts(self._entries()) if self._nodeid in self._senders() else iter(())
            self._part = next(self._unsent, b"")
        if self._part and multicast([pack_state(self._ident, self._own, self._part)]):
            self._part = next(self._unsent, b"")
        return not self._part

    def complete(self, members: frozenset[int], multicast: Callable[[list[bytes]], bool]) -> bool:
        """Mark the end of our entries, and return True once the entries of all origins have arrived.

        Call it at each token visit after `send_next` has returned True, and only if every member does so.
        """
        assert self._unsent is not None
        assert not self._preferred
        if self._nodeid in self._senders() and not self._has_marked_end:
            self._has_marked_end = multicast([pack_state(self._ident, self._own)])
        return self._senders() & members <= self._ended

    def _senders(self) -> set[int]:
        origins = self._origins()
        if len(origins) < 2:
            return set()
        return {min(self._preferred.intersection(members) or members) for members in origins.values()}

    def on_state(self, nodeid: int, message: bytes) -> None:
        """Record a delivered state message. Messages from another ring are ignored."""
        state, packed = unpack_state(message)
        if state.ring_seq == self._own.ring_seq:  # another ring may have had another encoding
            entries = list(self._unpack(packed))
            if nodeid in self._states and not packed:
                self._ended.add(nodeid)
            self._states.setdefault(nodeid, state)
            self._received.setdefault(state.origin, []).extend(entries)

    def _origins(self) -> dict[Origin, list[int]]:
        found: dict[Origin, list[int]] = {}
        for nodeid, state in self._states.items():
            found.setdefault(state.origin, []).append(nodeid)
        return found

    @property
    def announcements(self) -> Mapping[int, State]:
        """The announcement of each member received so far, by node id."""
        return self._states

    @property
    def quorate_ring(self) -> int:
        """The epoch of the newest quorate ring that any member knows of."""
        return max((state.quorate_ring for state in self._states.values()), default=0)

    @property
    def latest(self) -> int:
        """The highest `latest` value that any member has announced."""
        return max((state.latest for state in self._states.values()), default=0)

    def versions(self) -> list[Version[E]]:
        """Return one Version for each origin. Entries are present only if there is more than one."""
        return [
            Version(max(self._states[n].quorate_ring for n in ids), frozenset(ids), self._received[origin])
            for origin, ids in self._origins().items()
        ]

    def discard_entries(self, slices: Slices) -> None:
        """Free the received entries in the background."""
        for origin, entries in self._received.items():
            self._received[origin] = []
            slices.free(entries)
