"""What happened in a simulated run: the only thing that checkers get to see.

Records are appended by the engine while the run goes on, so their order is the order of real (virtual)
time; at one instant the order in which things were done.  A node that is started again begins a new
life: what it knows of its former one is the ring sequence number on its disk, nothing else.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from aisexec.icmap import Value
from aisexec.totem.types import RingId

Life = tuple[int, int]
"""A node and how often it was started before."""

Process = tuple[int, int]
"""A program in the words of closed process groups: nodeid and pid. Pids are never used again in a run."""


class Started(NamedTuple):
    """A node begins a life with what is on its disk (0: nothing)."""

    at: float
    life: Life
    ring_seq: int
    token: float = 0.0
    """Its token timeout, seconds."""


class Ended(NamedTuple):
    """A life is over: "crash", "leave" (orderly), "lost" (crash that took the state directory along)."""

    at: float
    life: Life
    how: str


class Submitted(NamedTuple):
    """Totem has taken a message from what is above it."""

    at: float
    life: Life
    message: int
    safe: bool
    synchronising: bool = False
    """While the services were brought into step; what was submitted before it waits for its end."""


class TakenBack(NamedTuple):
    """What was submitted last is not to be said after all, and will not be."""

    at: float
    life: Life
    message: int


class Delivered(NamedTuple):
    """Totem has handed up a whole message."""

    at: float
    life: Life
    sender: int
    message: int


class Transitional(NamedTuple):
    """A transitional configuration was delivered; `ring` is that of the regular one that follows."""

    at: float
    life: Life
    ring: RingId
    members: tuple[int, ...]


class Regular(NamedTuple):
    """A regular configuration was delivered."""

    at: float
    life: Life
    ring: RingId
    members: tuple[int, ...]
    left: tuple[int, ...]
    joined: tuple[int, ...]


class Synchronised(NamedTuple):
    """The services are in step after a regular configuration."""

    at: float
    life: Life
    ring: RingId


class Verdict(NamedTuple):
    """What the quorum service of a life said of the ring in which the services came in step."""

    at: float
    life: Life
    ring: RingId
    members: tuple[int, ...]
    quorate: bool
    waits: bool = False
    """wait_for_all is on."""


class Reached(NamedTuple):
    """What programs get from here on comes after a regular configuration, or after it was synchronised.

    The engine carries effects out a little later than they are made, so the order of what programs see
    and of Regular and Synchronised means nothing."""

    at: float
    life: Life
    ring: RingId
    synchronised: bool
    behind: tuple[int, ...] = ()
    """Programs for which earlier events still wait in the executive: each gets here with its CaughtUp."""


class CaughtUp(NamedTuple):
    """A program has got all events in front of the oldest Reached that it was behind."""

    at: float
    life: Life
    pid: int


class Reconfigured(NamedTuple):
    """A node goes on with other timeouts; `token` in seconds."""

    at: float
    life: Life
    token: float


class Stored(NamedTuple):
    """A ring sequence number went to the disk."""

    at: float
    life: Life
    ring_seq: int


class TokenKept(NamedTuple):
    """A member has passed the token on after it had waited for its programs; only told if it was long."""

    at: float
    life: Life
    seconds: float


class TokenInVain(NamedTuple):
    """A member had something to say, and has not said anything in so many visits of the token."""

    at: float
    life: Life
    visits: int


class PutBehind(NamedTuple):
    """A program's next request was taken after so many of others, of `programs` on its node."""

    at: float
    life: Life
    pid: int
    others: int
    programs: int


class Sizes(NamedTuple):
    """How full the queues and tables of a node are; `Run.limits` holds what they may be."""

    at: float
    life: Life
    sizes: Mapping[str, int]


class ProgramJoined(NamedTuple):
    """A program's request to join was answered with OK."""

    at: float
    life: Life
    pid: int
    group: bytes


class ProgramSent(NamedTuple):
    """A program's multicast was taken by the executive."""

    at: float
    life: Life
    pid: int
    group: bytes
    message: int
    pieces: bool = False
    """Too long for one request: in fragments."""


class ProgramDelivered(NamedTuple):
    """A program got a message of its group, whole (fragments are put together)."""

    at: float
    life: Life
    pid: int
    sender: Process
    message: int


class ProgramView(NamedTuple):
    """A program got a configuration change of its group; reasons are those of cpg.h."""

    at: float
    life: Life
    pid: int
    members: tuple[Process, ...]
    left: tuple[tuple[int, int, int], ...]
    """(nodeid, pid, reason)"""
    joined: tuple[tuple[int, int, int], ...]


class ProgramEnded(NamedTuple):
    """A program is no longer there: "leave" (cpg_leave answered OK), "exit" (connection closed),
    "node" (with its node), or why the executive closed its connection."""

    at: float
    life: Life
    pid: int
    how: str


class Refused(NamedTuple):
    """A request of a program was answered with an error, its cs_error_t number."""

    at: float
    life: Life
    pid: int
    request: str
    error: int


class Connected(NamedTuple):
    """A program has a connection to one of the services whose calls are told by the records below."""

    at: float
    life: Life
    pid: int
    service: str


class Called(NamedTuple):
    """The executive has taken a request of a program; one that it is told to try again counts once."""

    at: float
    life: Life
    pid: int
    call: int
    """The program's calls are counted from 1."""
    request: str
    """The plan's word for it: "ckpt.open"."""
    about: tuple[Any, ...]
    """See the program's class in aisexec.sim.services."""
    patience: float = 0.0
    """Seconds for which the program has said that it waits."""


class Answered(NamedTuple):
    """A call of a program has come back, with a cs_error_t number."""

    at: float
    life: Life
    pid: int
    call: int
    """0: the program waited for no answer."""
    error: int
    result: tuple[Any, ...] = ()


class Heard(NamedTuple):
    """A program was called back."""

    at: float
    life: Life
    pid: int
    event: str
    content: tuple[Any, ...]


class Held(NamedTuple):
    """What a service of a node holds, at a place in its programs' calls and events."""

    at: float
    life: Life
    service: str
    moment: str
    """"leaving": a ring, before anything is known of the next one; "in step": after it was synchronised;
    "end": all is healed, and the programs are about to go; "soon" after that; "rest": when all times that
    are in the plan have run out."""
    ring: RingId
    content: Any
    """See the service's holdings in aisexec.sim.services."""


Record = (
    Started
    | Ended
    | Submitted
    | TakenBack
    | Delivered
    | Transitional
    | Regular
    | Synchronised
    | Verdict
    | Reached
    | CaughtUp
    | Reconfigured
    | Stored
    | TokenKept
    | TokenInVain
    | PutBehind
    | Sizes
    | ProgramJoined
    | ProgramSent
    | ProgramDelivered
    | ProgramView
    | ProgramEnded
    | Refused
    | Connected
    | Called
    | Answered
    | Heard
    | Held
)


class Mark(NamedTuple):
    """Something for people who read the trace, no checker: a log line, a fault, a state change."""

    at: float
    life: Life | None
    """None: the network as a whole."""
    kind: str
    """"log", "fault", "state", "work" ..."""
    text: str


@dataclass
class History:
    """All records of one run, and what is needed to read them."""

    records: list[Record] = field(default_factory=list)
    marks: list[tuple[int, Mark]] = field(default_factory=list)
    """(number of records before it, mark); only kept when the run is traced."""
    messages: list[bytes] = field(default_factory=list)
    """By number; equal messages have one number."""
    limits: dict[str, int] = field(default_factory=dict)
    """For each name in Sizes the most it may be."""
    healed_at: float = 0.0
    """When the last fault was taken back."""
    stood_still: list[tuple[float, float, int]] = field(default_factory=list)
    """From when until when which node did not run, though it was up."""
    jitter: float = 0.0
    """Seconds by which the network has delayed frames at some time."""
    ended_at: float = 0.0
    last_words: float = float("inf")
    """What services send from then on may not be delivered any more."""
    settled_at: float | None = None
    """When all nodes that are up were in one synchronised ring and everything sent was delivered;
    None: not before the end of the run."""
    must_settle_by: float = 0.0
    """Until when that has to be so."""
    keys: Mapping[str, Value] = field(default_factory=dict)
    """What the services' configuration is on all nodes."""
    votes: Any = None
    """See Votes of aisexec.sim.plans.plan."""
    alive: tuple[int, ...] = ()
    """Nodes that are up at the end."""
    disks_lost: set[int] = field(default_factory=set)
    """Nodes whose disks have forgotten something that they had synced."""
    clocks_set: bool = False
    """Somebody has set one on the wall."""
    index: object = field(default=None, repr=False, compare=False)
    """What checkers have worked out together, see aisexec.sim.checkers.index."""
    corrupted: bool = False
    """Changed frames have arrived at nodes as if they were genuine: without checksum and authentication
    nothing can be promised then but that nobody crashes and nothing grows without bound."""

    @property
    def one_quorum(self) -> bool:
        """Of two parts of the cluster at most one ever has it; a device may give its vote to each in turn."""
        votes = self.votes
        return votes is None or bool(votes.provider and not votes.two_node and not votes.device)

    @property
    def one_holder(self) -> bool:
        """... or at least, at most one takes what the other may still have."""
        votes = self.votes
        return votes is None or bool(votes.provider and not (votes.two_node and votes.takeover))

    def lives(self) -> dict[Life, list[Record]]:
        """Records by life, each list in order."""
        result: dict[Life, list[Record]] = defaultdict(list)
        for record in self.records:
            result[record.life].append(record)
        return dict(result)


class Violation(AssertionError):
    """A promise was broken: which property, what happened, and the records that show it."""

    def __init__(self, property: str, text: str, evidence: tuple[Record, ...] = ()) -> None:
        super().__init__(f"{property}: {text}")
        self.property = property
        self.text = text
        self.evidence = evidence
