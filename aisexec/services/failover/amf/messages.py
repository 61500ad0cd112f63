"""The messages that AMF nodes multicast, one type for each. codec.py holds their encodings.

Units, instances and components are named by their position in amf.conf, so a message is meaningful only to
nodes with the same configuration digest. A `ring` field holds the sequence number of the ring in which the
message was created; receivers ignore the message in any other ring.

Reasons and notes are text for display, and can quote any output. Decisions therefore read only other fields,
such as a `TroubleCause`.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import Enum, IntEnum, auto
from typing import Final

from aisexec.config.types.mount_units import MountKind
from aisexec.config.types.resources import ResourceKey
from aisexec.services.failover.amf.names import EntityRef
from aisexec.services.failover.amf.positions import ServerState
from aisexec_ipc.layout import I64, U8, U32, U64
from aisexec_ipc.layouts.amf import Operation, Presence
from aisexec_ipc.structure import NamedTuple

SERVICE: Final = 23
"""The service id of AMF. corosync nodes drop messages with this id."""

LOW_32_BITS: Final = 0xFFFFFFFF
"""The mask for ring numbers and timestamps that are sent in a 32-bit field."""

AGENT_OPERATIONS: Final = ("start", "stop", "promote", "demote")
"""When one replica performs one of these actions, the OCF agents of all replicas are notified."""

DETACH: Final = "detach"
"""The operation of a `NotifyAgents` that no agent sees. It is acknowledged once no demotion is due."""

NOTIFY_OPERATIONS: Final = (*AGENT_OPERATIONS, DETACH)


# Sent by the coordinator.


class Go(NamedTuple):
    """The coordinator announces which services this partition may run."""

    ring: int
    claim: int
    """A value of `ledger.decision.Claim`: nothing, everything, or only what the members already hold."""


class EnterPhase(NamedTuple):
    """The coordinator advances the cluster's startup to `phase`, because a startup timeout has expired."""

    phase: int


class ReleaseNode(NamedTuple):
    """A lost node is known to run nothing, so its assignments may go to other nodes."""

    ring: int
    nodeid: int


class ReleaseUnit(NamedTuple):
    """One unit of a lost node is known to have stopped, although slower ones may still be stopping."""

    ring: int
    unit: int


class Keep(NamedTuple):
    """Lists instances that run on no absent node, so that this partition is allowed to run them.

    The list matters under `Claim.OWN`, which forbids all other instances. Each member lists the instances
    that it holds. The coordinator adds those that are known to have stopped on all absent nodes.
    """

    ring: int
    instances: tuple[int, ...]


class Continue(NamedTuple):
    """An empty message that makes every node run the scheduler.

    The scheduler runs only when a message is delivered, and places a limited number of groups each time.
    """


# A node's reports about itself.


class Hello(NamedTuple):
    """A node's first message in a ring. It says whether the table shows everything that the node runs."""

    ring: int
    """The low 32 bits of the ring's sequence number."""
    unsure: bool = False
    """True if the sender might be running services that the table does not show.

    The sender follows up with a second hello once the table shows them or they have stopped.
    """


class NodeIdle(NamedTuple):
    """Nothing runs on the sender, and it is ready for assignments."""

    ring: int
    reason: str


class ShutdownAnnounced(NamedTuple):
    """The sender is shutting down, whether or not it runs services. It sends this again after a change."""

    ring: int
    takes_quorum: bool
    """True if the members that stay lack quorum. All services then stop while the sender still votes."""


class ServicesStopped(NamedTuple):
    """The coordinator tells the mismatched members, which have no table, that no stop needs their votes."""

    ring: int


class NodeStopping(NamedTuple):
    """The sender is shutting down, so its services are to move."""

    ring: int


class NodeLeaving(NamedTuple):
    """The sender has stopped all its services and is shutting down."""

    ring: int
    reason: str


class RunningUnit(NamedTuple):
    """A unit that already runs on a node although the table may not show it."""

    unit: int
    standby: bool
    """True if the unit runs as standby, False if it is active."""
    complete: bool
    """True if all its components run as configured and none is starting or stopping."""


class NodeRunning(NamedTuple):
    """The complete list of the units that run on the sender.

    The sender asks to keep them running, and is ready for assignments.
    """

    ring: int
    units: tuple[RunningUnit, ...]
    is_stuck: bool = False
    """True if the guard has failed to stop these units instead. The sender takes no work until it is idle."""


class DaemonRestarting(NamedTuple):
    """The sender's daemon is about to restart, and its services keep running meanwhile."""


class TableChecksum(NamedTuple):
    """The sender's `Table.checksum` after `position` messages of this ring. See `TableSync.epoch`."""

    epoch: int
    position: int
    checksum: int


class RenewLease(NamedTuple):
    """The sender renews its lease, which takes effect when this message is delivered back to it."""

    serial: int


class LeaseConfirmed(NamedTuple):
    """Node `nodeid` has left maintenance, and its guard enforces the lease again.

    Services run without a lease during maintenance. Until this message arrives, other nodes therefore must
    not take them over after a timeout.
    """

    ring: int
    nodeid: int
    admin_time: int
    """The low 32 bits of `Table.admin_time` when the message was sent.

    Receivers ignore the message if an administrative command has changed that time since.
    """


class MismatchIdle(NamedTuple):
    """The sender has a different amf.conf from the other members and has stopped all its services."""

    ring: int


class ReloadPosition(NamedTuple):
    """The sender has reloaded. Members read this whatever its digest. To the table, it is a `Continue`."""

    ring: int
    checksum: int
    """A checksum of the sender's reloads in this ring, and of their positions among the messages."""


class ReloadApplied(NamedTuple):
    """The sender has loaded the amf.conf with this message's digest, and runs nothing removed from it."""


class LeftoversStopped(NamedTuple):
    """The sender has stopped everything that it ran for `instance` under an earlier amf.conf."""

    instance: int


class DisksFree(NamedTuple):
    """The absent node `nodeid` has none of the exclusive disks of these instances.

    The message does not change the table.
    """

    term: int
    """The timestamp that identifies the ledger's term. Receivers ignore the message in any other term."""
    nodeid: int
    instances: tuple[int, ...]


class DiskClaim(NamedTuple):
    """A group has or wants a disk. `disk` is a position among the disks that several services name."""

    disk: int
    group: int
    is_mounted: bool


class DiskClaims(NamedTuple):
    """All claims of the sender (see cluster/disks.py). The message does not change the table."""

    ring: int
    claims: tuple[DiskClaim, ...]


class MountSource(NamedTuple):
    """What a systemd mount unit mounts on a node."""

    nodeid: int
    unit: str
    kind: MountKind


class MountSources(NamedTuple):
    """The mount units of the sender and of absent nodes. The message does not change the table."""

    sources: tuple[MountSource, ...]


class NodeDisk(NamedTuple):
    """A file system that a node mounts for a service without the protection of an exclusive disk."""

    nodeid: int
    service: str
    """The result of `names.service_of`."""
    uuid: str
    """Empty if it is unknown."""
    is_mounted: bool = False
    """True if the node has mounted the file system, or is about to."""
    stays: bool = False
    """True if a planned move of the service would leave it mounted."""
    is_foreign: bool = False
    """True for the foreign mount of an exclusive disk. A member reports its own in `StrayReport`."""


class NodeDisks(NamedTuple):
    """The disks of the sender and of absent nodes (see cluster/unmanaged_mounts.py).

    The message does not change the table.
    """

    ring: int
    disks: tuple[NodeDisk, ...]
    current: tuple[int, ...] = ()
    """The absent nodes that have been in no term since they have reported these disks."""


class ForeignCopy(NamedTuple):
    """An exclusive disk or a virtual IP that a node has outside cluster control."""

    is_disk: bool
    is_leaving: bool
    """True if the node is about to unmount the disk."""
    service: str
    """The result of `names.service_of`, which a reload does not change."""
    description: str


class StrayReport(NamedTuple):
    """The results of the sender's probes for services that run outside cluster control.

    The message does not change the table.
    """

    ring: int
    unchecked: tuple[int, ...]
    """The groups that must not start for the first time, because a stray might be running on the sender."""
    found: tuple[int, ...]
    """The groups of which the sender has found a stray that it will not or cannot stop."""
    copies: tuple[ForeignCopy, ...] = ()
    """The sender's stray disks and addresses."""


class Leftover(NamedTuple):
    """A step that may still run under an earlier amf.conf."""

    key: ResourceKey
    service: str
    """The result of `names.service_of`, because the service may have no number any more."""
    label: str
    blocks_service: bool = False
    """True if the step may be doing its service's active work without an assignment that shows it."""
    is_stuck: bool = False


class LeftoverReport(NamedTuple):
    """The sender's leftovers that another step might have to wait for. The table does not keep them."""

    ring: int
    leftovers: tuple[Leftover, ...]
    new: tuple[int, ...] | None
    """The checksums of the steps whose wait the sender has not seen end, or None if it cannot tell."""


class WaitReason(IntEnum):
    """Why a unit does not begin its next task. health/waits.py has a sentence for each."""

    LEFTOVER = 1
    STUCK_LEFTOVER = 2
    UNREPORTED = 3
    UNCHECKED = 4
    STUCK_STRAY = 5
    DISK = 6
    CONFLICT = 7
    APART = 8
    DEPENDENCY = 9
    DEPENDENT = 10
    MAINTENANCE = 11
    PRIMARY = 12
    REPLICA_RECORD = 13
    DEMOTION = 14
    POST_DEMOTE = 15


class Wait(NamedTuple):
    """What a unit waits for: a reason, and the awaited node and service as far as the reason has any."""

    reason: WaitReason
    nodeid: int = 0
    service: str = ""
    detail: str = ""


class WaitReport(NamedTuple):
    """Pairs each group that waits on the sender with its wait. Only the health model reads this report."""

    ring: int
    waits: tuple[tuple[int, Wait], ...]


# Reports about units.


class AssignmentDone(NamedTuple):
    """A unit has carried out the assignment with this serial number."""

    unit: int
    instance: int
    serial: int


class StepPending(NamedTuple):
    """A unit has been starting or stopping the component at index `component` for more than a moment."""

    unit: int
    instance: int
    component: int
    stopping: bool


class UnitPresence(NamedTuple):
    """The presence state of a unit has changed. A non-empty `note` is added to the history."""

    unit: U32
    presence: Presence
    note: str = ""
    is_planned_restart: bool = False
    """True if the note describes no failure."""


class ComponentPresence(NamedTuple):
    """An externally started component has registered on the sender, or has unregistered."""

    unit: int
    component: int
    registered: bool


class UnitFailed(NamedTuple):
    """A unit has failed and has been stopped, which ends its assignments up to number `serial`."""

    unit: int
    serial: int
    reason: str
    auto_repair: bool
    """True if the unit may be assigned work again without an operator's repair."""
    node_failed: bool = False
    """True if the sender's other units must not be assigned work either."""


class ErrorReported(NamedTuple):
    """A client has reported an error of a component (saAmfComponentErrorReport)."""

    unit: int
    component: int
    recovery: int
    reason: str


class ErrorCleared(NamedTuple):
    """A unit's fault is cleared, by a client or because its retry delay has expired."""

    unit: int
    component: int = 0


class FailbackDue(NamedTuple):
    """This unit has been the preferred one for the whole failback delay, so its service can move back."""

    unit: int


class QueryPositions(NamedTuple):
    """Asks the members to query their replicas of a group now, because a planned move waits for them."""

    group: int


class PositionQueried(NamedTuple):
    """The query that `QueryPositions` has asked for has ended, and its result has been reported."""

    unit: int


class TargetCaughtUp(NamedTuple):
    """The target of a held move has caught up with the sender's primary."""

    unit: int


class MoveOverdue(NamedTuple):
    """The sender's primary was demoted `MOVE_FINISH_MAX` ago, and has had this assignment since."""

    unit: int
    serial: int


class TroubleCause(Enum):
    """The kinds of trouble that a decision depends on."""

    OTHER = auto()
    STOP_HELD_UP = auto()
    """The stop of a step waits for something, such as the users of a file system."""
    SLOW_STOP = auto()
    """The planned stop of a systemd unit takes long, but is within its limit."""
    HELD_BY_FAILED_STOP = auto()
    """The unit ran when its guard began to stop everything, which the guard has failed to do."""
    RESTART_LOOP = auto()
    """The unit has recently failed again and again."""
    NOT_FOLLOWING = auto()
    """The replica may not follow the new primary, because its notify action has not finished."""
    CHANGE_DUE = auto()
    """The unit is about to restart or reload a step for a new amf.conf."""
    PROMOTED_BY_HAND = auto()
    """The replica has been promoted during its service's maintenance."""
    ACTIVE_MEMBERS = auto()
    """Members of a systemd unit, such as a target, run as strays."""
    ONLY_GROUPS_UNITS = auto()
    """A systemd unit only groups others, which the cluster does not supervise."""
    CHECK_STARTS_PROCESSES = auto()
    """A node check keeps leaving processes running."""
    MOUNT_IN_THE_WAY = auto()
    """A mount that the guard would leave alone holds one of the unit's disks."""
    UNRESTORED_BIND = auto()
    """A stop would remove a bind mount of one of the unit's disks, and no start would restore it."""
    MAY_NOT_START = auto()
    """The node lacks something that the unit's start needs."""
    STARTS_AT_BOOT = auto()
    """The node's next boot would start one of the unit's steps, or the unit has a hazard."""
    UNCHECKED = auto()
    """A start check has hung or crashed."""
    REPLICA_DISKS = auto()
    """The unit has a hazard if another one reports one of its `disks`. The reason is empty."""
    NO_FAULT = auto()
    """A step of an active unit is stopping or starting, and the unit has no fault to recover from."""

    @property
    def is_finding(self) -> bool:
        """True if the start checks report this cause."""
        of_start = TroubleCause.MAY_NOT_START, TroubleCause.STARTS_AT_BOOT, TroubleCause.UNCHECKED
        return self in (*of_start, TroubleCause.REPLICA_DISKS)


class TroubleReport(NamedTuple):
    """A unit has a problem but keeps its assignments. An empty `reason` means that the problem is over.

    Only the health model and the status output read this report. It does not affect placement.
    """

    unit: U32
    reason: str = ""
    """A text for people. It can quote any output, so no decision may depend on it."""
    has_failed: bool = False
    """True if a component has failed or is not running. False if the unit works despite the problem."""
    is_unknown: bool = False
    """True if the sender's guard has not reported what runs."""
    cause: TroubleCause = TroubleCause.OTHER
    description: str = ""
    remedy: str = ""
    """The two parts of a finding's `reason`, which may shorten them."""
    is_hazard: bool = False
    """True for a finding that an edit of the configuration ends; see aisexec.config.types.hazards."""
    disks: str = ""
    """A word for the identity of each disk that a replica mounts."""


NO_TROUBLE: Final = TroubleReport(0)
"""The runner keeps troubles in this form. It fills in the unit's number when it sends one."""


class FailuresCounted(NamedTuple):
    """The failure count of a unit on the sender has changed."""

    unit: int
    failures: int
    start_failure: str = ""
    """How the unit's last start has failed or its disk has died, or ""."""


# Replicas.


class SwitchoverRole(IntEnum):
    """A node's part between the clean demotion of a primary and the next successful promotion."""

    NONE = 0
    SOURCE = 1
    """The node has the old primary, which runs and has not failed."""
    SUCCESSOR = 2
    """The node's replica is being promoted, or the node has yet to restore the record after a failure."""
    FAILED = 3
    """The node's promote action has failed."""
    OTHER = 4
    """The node has the old primary, which is not ready, or its promotion was given up."""


class RecordStatus(NamedTuple):
    """What a node knows about the record of a group's current replicas."""

    group: U32
    stored: I64
    """The version of the record on the node's disk."""
    is_certain: bool
    """True if no absent node can have a newer record than the members have."""
    remembers: bool
    """False if the node's disk might have lost the record."""
    can_store: bool = True
    """False if a promotion on the node needs a write, and its state directory is full, fails or hangs."""
    switchover: SwitchoverRole = SwitchoverRole.NONE


class ReplicaReport(NamedTuple):
    """The sender's `RecordStatus` for each group that allows only one primary.

    The records themselves travel in `RestoreAttribute` messages. A node sends those first, so receivers
    already have its records when this report arrives.
    """

    ring: U64
    term: I64
    """The timestamp that identifies the ledger's current term within the ring, or 0 if there is no term."""
    records: tuple[RecordStatus, ...]


class PositionReport(NamedTuple):
    """The latest query of the sender's replica. table/positions.py reads it."""

    ring: U64
    unit: U32
    state: tuple[ServerState, ...] = ()
    """The server's answer. The tuple is empty if the position is unknown."""
    problem: str = ""
    """Why the query has failed. It is empty if the server is stopped, or has not been asked yet."""
    is_final: bool = False
    """True if the query began in `round`, while the sender knew of no primary."""
    round: U32 = 0
    is_joining: bool = False
    """True if the query began so soon after a change of roles that the server may still be adapting."""
    primary: U32 = 0
    """The node of the primary to which the next three fields refer, or 0."""
    lag: U32 = 0
    """The age in seconds of the primary's oldest report that the replica has not received."""
    apply_lag: U32 = 0
    """The same for what the replica has not applied."""
    is_behind: bool = False
    """True if `lag` has reached the limit at which a replica is stale."""
    diverged: tuple[U32, ...] = ()
    """In a primary's report, the nodes whose stale replicas have writes that it lacks."""


class Shortfall(IntEnum):
    """The most serious reason why a node is unfit for a service. Higher values are worse."""

    NONE = 0
    CHECK = 1
    """A node check fails."""
    LINK = 2
    """The network device of a virtual IP is missing, is down or has no carrier."""
    REQUIRED_CHECK = 3
    """A node check with `if_all_fail = stop` fails."""
    NOT_INSTALLED = 4
    """A systemd unit is missing or masked."""


class Fitness(NamedTuple):
    """How well a node can host one service, whether or not the service runs there."""

    shortfall: Shortfall = Shortfall.NONE
    weight: int = 0
    """The sum of the weights of the failing checks."""
    reason: str = ""
    not_leading: str = ""
    """How the service's `leader_check` fails, or "" if it passes."""
    not_ready: str = ""
    """Why no planned move may go to the node, such as a failing `takeover_check`, or ""."""
    without_drain: tuple[Shortfall, int] | None = None
    """If a `drain` check fails, the shortfall and the weight of the other checks."""

    @property
    def undrained(self) -> Fitness:
        """The fitness that the node would have without its `drain` files."""
        if self.without_drain is None:
            return self
        shortfall, weight = self.without_drain
        return self._replace(shortfall=shortfall, weight=weight, without_drain=None)

    @property
    def rank(self) -> tuple[int, int]:
        """A sort key that puts fitter nodes first. The weights count only if the shortfall is CHECK."""
        return self.shortfall, self.weight if self.shortfall is Shortfall.CHECK else 0

    @property
    def is_barred(self) -> bool:
        """True if the service must not run on the node even if no other node is left."""
        return self.shortfall >= Shortfall.REQUIRED_CHECK


FIT: Final = Fitness()


class FitnessReport(NamedTuple):
    """Reports how well the sender can host one of its units.

    A node sends this when the result has changed, or when `Table.rechecking` has asked it to check again.
    """

    unit: int
    fitness: Fitness


# Operators and OCF agents.


class AdminCommand(NamedTuple):
    """An operator's command, which every node validates again and applies."""

    operation: Operation
    target: EntityRef
    destination: int
    """The node that SI_SWAP moves the service to, or 0 to let AMF choose."""


class AdminState(NamedTuple):
    """The sender's persisted administrative state, which is newer than the table's."""

    content: bytes


class SetAttribute(NamedTuple):
    """An OCF agent sets a node attribute, or deletes it if `value` is None."""

    nodeid: int
    name: str
    persistent: bool
    value: str | None
    request: int
    """Identifies the client's request on the sender, which answers the client after delivery."""


class RestoreAttribute(NamedTuple):
    """A node resends an attribute that was written at `time`. A newer value in the table takes precedence."""

    nodeid: int
    name: str
    persistent: bool
    value: str | None
    time: int


class NotifyAgents(NamedTuple):
    """The replica in `unit` is about to perform `operation`, or has performed it if `after` is set."""

    unit: int
    operation: str
    after: bool
    request: int
    """The number to acknowledge with `AgentNotified`, or 0 if the sender does not wait."""


class AgentNotified(NamedTuple):
    """The sender has run its agent's notify action for a `NotifyAgents` message."""

    unit: int
    """Any unit of the node that sent the notification. It serves only to name that node."""
    request: int


UnitReport = (
    AssignmentDone | StepPending | UnitPresence | ComponentPresence | UnitFailed | ErrorReported
    | ErrorCleared | FailbackDue | TroubleReport | FailuresCounted
)  # fmt: skip

NamedReport = TroubleReport | UnitPresence | ReplicaReport
"""The reports that travel with named fields. A new field needs only a default (see named_fields.py)."""

AmfMessage = (
    Go | EnterPhase | ReleaseNode | Continue | Hello | NodeIdle | NodeLeaving | NodeRunning | DaemonRestarting
    | RenewLease | LeaseConfirmed | MismatchIdle | ReloadApplied | LeftoversStopped | UnitReport
    | AdminCommand | AdminState | SetAttribute | RestoreAttribute | NotifyAgents | AgentNotified
    | TableChecksum | LeftoverReport | WaitReport | MountSources | NodeDisks
    | ReplicaReport | PositionReport | StrayReport | ReloadPosition
    | FitnessReport | ReleaseUnit | Keep | NodeStopping | DisksFree | DiskClaims
    | QueryPositions | PositionQueried | TargetCaughtUp | MoveOverdue
    | ShutdownAnnounced | ServicesStopped
)  # fmt: skip

Send = Callable[[AmfMessage], None]
"""A function that multicasts a message with safe delivery."""


# The table snapshot that nodes exchange during synchronisation.


class EntryKind(IntEnum):
    """The part of the table that a snapshot entry describes."""

    CLUSTER = 0
    NODE = 1
    UNIT = 2
    ASSIGNMENT = 3
    PLANNED = 4
    ADMIN = 5
    HANDOVER = 6
    MAINTENANCE = 7
    AWAITED_LEFTOVER = 8
    REGISTRATION = 9
    # Earlier releases have used 10 and 11.
    ATTRIBUTE = 12


class SnapshotEntry(NamedTuple):
    """One entry of a table snapshot. Only table/snapshot.py interprets the fields, which depend on `kind`.

    An entry travels with named fields, so new information gets a field of its own.
    """

    kind: EntryKind
    unit: U32 = 0
    instance: U32 = 0
    detail: U8 = 0
    flags: U8 = 0
    number: U64 = 0
    since: I64 = 0
    text: str = ""
    is_stuck: bool = False
