"""What the nodes of a replicated service tell each other when the ring has changed.

Each says whose version of the common state it has; of those who have the same the lowest tells it, if there
are others.  What the state is made of is the service's affair.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import Annotated, Final, Generic, NamedTuple, TypeVar

from aisexec.services.messages import EXEC_HEADER, ExecHeader
from aisexec_ipc.layout import U32, U64, Layout, Nested

E = TypeVar("E")

STATE_PART_BYTES: Final = 32 * 1024
"""Of a message in which nodes tell each other what they know, from which on it gets no further entry."""


class Origin(NamedTuple):
    """Whose state a node has: of those who were in step in that ring and have come along together since.

    A node that was never in step has one of its own.
    """

    ring_seq: int
    nodeid: int
    """The lowest of them."""


class State(NamedTuple):
    """What a node says; a message of the synchronisation has it in front of entries."""

    ring_seq: int
    quorate_ring: int
    """Number of the newest ring with quorum that it knows of."""
    latest: int
    """A number of the service: what it counts, or of which version its configuration is."""
    origin: Origin


class StateHead(NamedTuple):
    """Its form on the wire."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    ring_seq: U64
    quorate_ring: U64
    latest: U64
    origin_seq: U64
    origin_nodeid: U32


STATE_HEAD = Layout(StateHead, align=0)


class Version(NamedTuple, Generic[E]):
    """What nodes say that know the same."""

    quorate_ring: int
    """Number of the newest ring with quorum that they know of."""
    members: frozenset[int]
    entries: Sequence[E]


def pack_state(ident: int, state: State, entries: bytes = b"") -> bytes:
    """ident: the executive message's."""
    header = ExecHeader(ident, STATE_HEAD.size + len(entries))
    return STATE_HEAD.pack(StateHead(header, *state[:3], *state.origin)) + entries


def unpack_state(message: bytes) -> tuple[State, bytes]:
    """Inverse of pack_state."""
    head = STATE_HEAD.unpack(message)
    state = State(head.ring_seq, head.quorate_ring, head.latest, Origin(head.origin_seq, head.origin_nodeid))
    return state, message[STATE_HEAD.size :]


def parts(entries: Iterable[bytes], bytes_max: int = STATE_PART_BYTES) -> Iterator[bytes]:
    """As many entries together as a message takes: none is added to one that has so many bytes."""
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
    """In one ring."""

    def __init__(
        self,
        nodeid: int,
        ident: int,
        own: State,
        entries: Callable[[], Iterable[bytes]],
        unpack: Callable[[bytes], Iterable[E]],
    ) -> None:
        """ident: of the messages.  entries: our state, packed one by one.  unpack: some that are joined."""
        self._nodeid = nodeid
        self._ident = ident
        self._own = own
        self._entries = entries
        self._unpack = unpack
        self._said = False
        self._unsent: Iterator[bytes] | None = None
        self._part = b""
        self._heard: dict[int, State] = {}
        self._told: dict[Origin, list[E]] = {}

    def speak(self, partners: frozenset[int], multicast: Callable[[list[bytes]], bool]) -> bool:
        """The next step, called after every visit of the token; True when there is nothing more to say."""
        if not self._said:
            self._said = multicast([pack_state(self._ident, self._own)])
        if not self._said or not partners <= self._heard.keys():
            return False
        if self._unsent is None:
            speaks = len(self._origins()) > 1 and self._nodeid == min(self._origins()[self._own.origin])
            self._unsent = parts(self._entries()) if speaks else iter(())
            self._part = next(self._unsent, b"")
        if self._part and multicast([pack_state(self._ident, self._own, self._part)]):
            self._part = next(self._unsent, b"")
        return not self._part

    def hear(self, nodeid: int, message: bytes) -> None:
        """One part."""
        state, packed = unpack_state(message)
        entries = list(self._unpack(packed))
        if state.ring_seq == self._own.ring_seq:
            self._heard.setdefault(nodeid, state)
            self._told.setdefault(state.origin, []).extend(entries)

    def _origins(self) -> dict[Origin, list[int]]:
        found: dict[Origin, list[int]] = {}
        for nodeid, state in self._heard.items():
            found.setdefault(state.origin, []).append(nodeid)
        return found

    @property
    def heard(self) -> Mapping[int, State]:
        """What each node has said, without entries."""
        return self._heard

    @property
    def quorate_ring(self) -> int:
        """Number of the newest ring with quorum that anybody knows of."""
        return max((state.quorate_ring for state in self._heard.values()), default=0)

    @property
    def latest(self) -> int:
        """The highest of what the service counts."""
        return max((state.latest for state in self._heard.values()), default=0)

    def versions(self) -> list[Version[E]]:
        """Those that differ, if there is more than one."""
        return [
            Version(max(self._heard[n].quorate_ring for n in nodes), frozenset(nodes), self._told[origin])
            for origin, nodes in self._origins().items()
        ]
