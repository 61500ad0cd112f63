"""The history of a simulated run, which is the only input of the checkers.

Records are appended in order of virtual time, and in execution order within one instant. Each restart of a
node begins a new incarnation, which knows only what the previous one persisted.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping, Set
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from aisexec.icmap import Value, text
from aisexec.totem.types import RingId
from aisexec_tools.sim.cluster.fence_hardware import FenceHardware, SlowOff
from aisexec_tools.sim.durable.samples import DiskSample
from aisexec_tools.sim.edits.observations import Observations
from aisexec_tools.sim.operations.logbook import Entry

Incarnation = tuple[int, int]
"""An incarnation of a node: its nodeid and the number of its earlier starts."""

Process = tuple[int, int]
"""A CPG process: nodeid and pid. Pids are never reused in a run."""


class Started(NamedTuple):
    """A node started with the given persisted ring sequence number (0 for an empty disk)."""

    at: float
    incarnation: Incarnation
    ring_seq: int
    token: float = 0.0
    """The node's token timeout in seconds."""


class Ended(NamedTuple):
    """An incarnation ended: "crash", "leave" (clean stop) or "lost" (crash that lost the state directory)."""

    at: float
    incarnation: Incarnation
    how: str


class Submitted(NamedTuple):
    """Totem accepted a message for sending."""

    at: float
    incarnation: Incarnation
    message: int
    safe: bool
    synchronising: bool = False
    """True if it was submitted during synchronisation, so that it overtakes queued messages."""


class Cancelled(NamedTuple):
    """The last submitted message was cancelled and will not be sent."""

    at: float
    incarnation: Incarnation
    message: int


class Delivered(NamedTuple):
    """Totem delivered a complete message."""

    at: float
    incarnation: Incarnation
    sender: int
    message: int


class Transitional(NamedTuple):
    """A transitional configuration was delivered. `ring` is the id of the next regular configuration."""

    at: float
    incarnation: Incarnation
    ring: RingId
    members: tuple[int, ...]


class Regular(NamedTuple):
    """A regular configuration was delivered."""

    at: float
    incarnation: Incarnation
    ring: RingId
    members: tuple[int, ...]
    left: tuple[int, ...]
    joined: tuple[int, ...]


class Synchronised(NamedTuple):
    """The services finished synchronising after a regular configuration."""

    at: float
    incarnation: Incarnation
    ring: RingId


class QuorumState(NamedTuple):
    """A node's quorum state at the end of a synchronisation, or after a later change in the same ring."""

    at: float
    incarnation: Incarnation
    ring: RingId
    members: tuple[int, ...]
    quorate: bool
    waits: bool = False
    """True if wait_for_all is on."""


class Reached(NamedTuple):
    """Marks the position of a regular configuration, or of the end of its sync, in the clients' events.

    Effects are executed slightly after they are produced, so client events are not ordered relative to
    Regular and Synchronised records.
    """

    at: float
    incarnation: Incarnation
    ring: RingId
    synchronised: bool
    behind: tuple[int, ...] = ()
    """Pids of clients with earlier events still queued. Each reaches this position at its CaughtUp record."""


class CaughtUp(NamedTuple):
    """A lagging client has received all events before the oldest Reached record that lists it."""

    at: float
    incarnation: Incarnation
    pid: int


class Reconfigured(NamedTuple):
    """A node applied new timeouts. `token` is in seconds."""

    at: float
    incarnation: Incarnation
    token: float


class Stored(NamedTuple):
    """A node persisted a ring sequence number."""

    at: float
    incarnation: Incarnation
    ring_seq: int
    is_rewound: bool = False
    """True if a power cut has brought back this older number."""


class TokenHeld(NamedTuple):
    """A member held the token for a long time while it waited for its clients."""

    at: float
    incarnation: Incarnation
    seconds: float


class SendStarved(NamedTuple):
    """A member had queued messages but sent none in `visits` consecutive token visits."""

    at: float
    incarnation: Incarnation
    visits: int


class RequestDelayed(NamedTuple):
    """A client waited while `others` requests of other clients were served. Its node has `programs` clients.
    """

    at: float
    incarnation: Incarnation
    pid: int
    others: int
    programs: int


class Sizes(NamedTuple):
    """A sample of the sizes of a node's queues and tables. `History.limits` holds their limits."""

    at: float
    incarnation: Incarnation
    sizes: Mapping[str, int]


class ProgramJoined(NamedTuple):
    """A client's cpg_join returned OK."""

    at: float
    incarnation: Incarnation
    pid: int
    group: bytes


class ProgramSent(NamedTuple):
    """The daemon accepted a client's CPG multicast."""

    at: float
    incarnation: Incarnation
    pid: int
    group: bytes
    message: int
    pieces: bool = False
    """True if the message was sent in fragments."""


class ProgramDelivered(NamedTuple):
    """A client received a complete CPG message, reassembled if it was fragmented."""

    at: float
    incarnation: Incarnation
    pid: int
    sender: Process
    message: int


class ProgramView(NamedTuple):
    """A client received a configuration change of its group. The reason codes are those of cpg.h."""

    at: float
    incarnation: Incarnation
    pid: int
    members: tuple[Process, ...]
    left: tuple[tuple[int, int, int], ...]
    """The processes that left, as (nodeid, pid, reason)."""
    joined: tuple[tuple[int, int, int], ...]


class ProgramEnded(NamedTuple):
    """A client left its group or disconnected.

    `how` is "leave" (cpg_leave returned OK), "exit" (it closed its connection), "node" (its node went down),
    or the daemon's reason for disconnecting it.
    """

    at: float
    incarnation: Incarnation
    pid: int
    how: str


class Refused(NamedTuple):
    """A CPG request failed with the given cs_error_t."""

    at: float
    incarnation: Incarnation
    pid: int
    request: str
    error: int


class Connected(NamedTuple):
    """A client connected to a service other than CPG."""

    at: float
    incarnation: Incarnation
    pid: int
    service: str


class Called(NamedTuple):
    """The daemon read a client's request. Retries after TRY_AGAIN are not recorded."""

    at: float
    incarnation: Incarnation
    pid: int
    call: int
    """The number of the call; each client counts from 1."""
    request: str
    """The plan verb of the request, such as "ckpt.open"."""
    about: tuple[Any, ...]
    """The arguments, as defined by the client's class in aisexec_tools.sim.services."""
    timeout: float = 0.0
    """The timeout of the call in seconds."""


class Answered(NamedTuple):
    """A client's call returned with the given cs_error_t."""

    at: float
    incarnation: Incarnation
    pid: int
    call: int
    """The number of the call, or 0 for an unsolicited response."""
    error: int
    result: tuple[Any, ...] = ()


class Notified(NamedTuple):
    """A client received a callback. Events of the guard and of the machine have pid 0."""

    at: float
    incarnation: Incarnation
    pid: int
    event: str
    content: tuple[Any, ...]


class Snapshot(NamedTuple):
    """A snapshot of one service's state on a node, ordered relative to its clients' calls and events."""

    at: float
    incarnation: Incarnation
    service: str
    moment: str
    """When the snapshot was taken.

    * "leaving": on leaving a ring, before anything is known of the next one
    * "in step": after synchronisation
    * "sample": periodically, of what the service tells operators; its content has a format of its own
    * "end": after the faults have ended, just before the clients exit
    * "soon": shortly after the clients have exited
    * "rest": after all retention times in the plan have expired
    """
    ring: RingId
    content: Any
    """The state, in a format that the service's package in aisexec_tools.sim.services defines."""


Record = (
    Started
    | Ended
    | Submitted
    | Cancelled
    | Delivered
    | Transitional
    | Regular
    | Synchronised
    | QuorumState
    | Reached
    | CaughtUp
    | Reconfigured
    | Stored
    | TokenHeld
    | SendStarved
    | RequestDelayed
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
    | Notified
    | Snapshot
)


class Mark(NamedTuple):
    """An annotation for traces, such as a log line or an injected fault. Checkers ignore it."""

    at: float
    incarnation: Incarnation | None
    """The incarnation concerned, or None for the whole network."""
    kind: str
    """The category, such as "log", "fault", "state" or "work"."""
    text: str


class NetworkFault(NamedTuple):
    """A period in which frames were lost, delayed or altered, or in which a node read them late."""

    begin: float
    end: float
    sides: Mapping[int, int] | None = None
    """For a partition, the side of each node."""


class Forecast(NamedTuple):
    """What `what-if` has said about a service on the node `observer`, just before the node `lost` failed."""

    at: float
    observer: Incarnation
    lost: int
    service: str
    seconds: float
    slowness: float
    """The seconds that the simulated network, arbiter and fence devices may add."""
    until: float
    """When the fault ends."""


@dataclass
class History:
    """All records of one run, and the parameters needed to interpret them."""

    records: list[Record] = field(default_factory=list)
    marks: list[tuple[int, Mark]] = field(default_factory=list)
    """Each mark with the number of records before it. Marks are kept only in traced runs."""
    messages: list[bytes] = field(default_factory=list)
    """The bytes of each message, by number. Equal messages share a number."""
    limits: dict[str, int] = field(default_factory=dict)
    """The limit for each name in a Sizes record."""
    healed_at: float = 0.0
    """The time at which all faults were removed."""
    pauses: list[tuple[float, float, int]] = field(default_factory=list)
    """The periods in which a running node was paused, as (begin, end, nodeid)."""
    network_faults: list[NetworkFault] = field(default_factory=list)
    disturbances: list[tuple[float, float]] = field(default_factory=list)
    """In a run with AMF, the period for which each step of the plan acts."""
    steps: list[tuple[float, str, tuple[str, ...]]] = field(default_factory=list)
    """The time, the verb and the arguments of each step that was executed."""
    forecasts: list[Forecast] = field(default_factory=list)
    logbook: list[Entry] = field(default_factory=list)
    """What the operator has seen and done, in a plan that has one."""
    loading: set[tuple[Incarnation, RingId]] = field(default_factory=set)
    """The rings in which a daemon had no queues and checkpoints, because it was loading its journal."""
    edits: Observations = field(default_factory=Observations)
    """The editions and the resources, in a plan that edits amf.conf."""
    drift: float = 0.0
    """The most by which a node's clock runs fast or slow, as a fraction."""
    early_consensus: bool = False
    """True if the nodes offer early consensus."""
    jitter: float = 0.0
    """The largest jitter that the plan injected, in seconds."""
    ended_at: float = 0.0
    send_cutoff: float = float("inf")
    """Messages that services submit after this time need not be delivered before the run ends."""
    settled_at: float | None = None
    """When all running nodes were in one synchronised ring with everything delivered; None if never."""
    must_settle_by: float = 0.0
    """The deadline for `settled_at`."""
    keys: Mapping[str, Value] = field(default_factory=dict)
    """The services' configuration keys, which are the same on all nodes."""
    votes: Any = None
    """The quorum configuration, a Votes of aisexec_tools.sim.plans.plan."""
    weights: Mapping[int, int] = field(default_factory=dict)
    """The votes of each node in the nodelist."""
    corosync: frozenset[int] = frozenset()
    """The nodes that run corosync."""
    voted_for: Set[tuple[int, int]] = frozenset()
    """The rings that have had the quorum device's vote, as representative and sequence number."""
    device_interrupted_at: Mapping[int, float] = field(default_factory=dict)
    """The time when each node's quorum device last reached the arbiter after a break."""
    takeover_time: float = 0.0
    """The seconds after a ring has formed by which the longest lease of any absent node has expired."""
    separate_lease: float = 0.0
    """The lease in seconds if `totem.lease` sets it, or else 0."""
    fence: FenceHardware = field(default_factory=FenceHardware)
    slow_offs: list[SlowOff] = field(default_factory=list)
    shares_fence_network: bool = False
    """True if a node whose cable is out cannot reach the fence devices."""
    fences_broken: bool = False
    """True if the plan made fence devices fail or lie."""
    alive: tuple[int, ...] = ()
    """The nodes that are running at the end."""
    disks_lost: set[int] = field(default_factory=set)
    """The nodes whose disks lost data that had been synced."""
    disks: list[DiskSample] = field(default_factory=list)
    """What the disks held: periodically, at a daemon's start and end, during catch-ups and at `go-on`."""
    clocks_set: bool = False
    """True if the plan stepped a node's wall clock."""
    index: object = field(default=None, repr=False, compare=False)
    """The cache of aisexec_tools.sim.checkers.index."""
    corrupted: bool = False
    """True if nodes accepted corrupted frames. Only crashes and unbounded growth are checked then."""

    @property
    def one_quorum(self) -> bool:
        """True if any two quorums intersect. A quorum device breaks this by voting for each partition in
        turn.
        """
        votes = self.votes
        return votes is None or bool(votes.provider and not votes.two_node and not votes.device)

    @property
    def has_exclusive_takeover(self) -> bool:
        """True if the quorum settings prevent a partition from taking over what another may still hold."""
        votes = self.votes
        return votes is None or bool(votes.provider and not (votes.two_node and votes.takeover))

    @property
    def has_fence(self) -> bool:
        return self.keys.get("amf.fence", text("")) != text("")

    @property
    def requires_fence(self) -> bool:
        """True if nothing may be taken over from a lost node before it is fenced."""
        return self.has_fence and self.keys.get("amf.fence_required") != text("no")

    @property
    def requires_proof(self) -> bool:
        """True if a lease alone never allows a takeover: fencing is required, or there is no nodelist."""
        return self.requires_fence or bool(self.votes is not None and self.votes.unlisted)

    @property
    def promises_one_holder(self) -> bool:
        """False without a quorum provider, and with `two_node_takeover` but no fence."""
        return self.has_exclusive_takeover or bool(self.votes.provider and self.requires_fence)

    def incarnations(self) -> dict[Incarnation, list[Record]]:
        """Return the records of each incarnation, in order."""
        result: dict[Incarnation, list[Record]] = defaultdict(list)
        for record in self.records:
            result[record.incarnation].append(record)
        return dict(result)


class Violation(AssertionError):
    """A property was violated. `evidence` holds the records that show it."""

    def __init__(self, property: str, text: str, evidence: tuple[Record, ...] = ()) -> None:
        super().__init__(f"{property}: {text}")
        self.property = property
        self.text = text
        self.evidence = evidence


