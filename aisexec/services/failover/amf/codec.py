"""The wire format of AMF's messages and table snapshots.

Snapshots and each `NamedReport` have named fields (named_fields.py). The other messages use the four
general-purpose fields of the header, and several of them share a function number. This module is the only one
that knows which field carries what.

Every message except STATE needs safe delivery, and carries the digest of its sender's amf.conf. A text has at
most 200 bytes.

* A message of an unknown kind, or a `NotifyAgents` with an unknown operation, is logged and acts as
  `Continue`. A member that knows the message runs the scheduler after it, so the others must do the same.
* A `FitnessReport` has a kind of its own while a `drain` check fails.
* In a message with named fields, the header's last word gives the size of the payload's end. That end holds
  the report's name, a space and a JSON object.
* A snapshot entry has two 16-bit sizes, such an object, and its text in UTF-8. The text stays outside the
  object, so that it needs no escapes.
* In a `LeftoverReport`, a program's key with agent 1 has the hash of an added service that must wait for the
  leftover.
* `ReleaseUnit`, `ShutdownAnnounced` and `ServicesStopped` are sent only if all members have a ledger. The
  last two count whatever their digest is.
* `QueryPositions`, `PositionQueried`, `TargetCaughtUp`, `MoveOverdue` and `NodeDisks` are sent only if all
  members know them. `NodeDisks` also waits until a node has a mount that no lease ends.

STATE is the state exchange (cluster/sync.py). Its announcement has the member's digest, and its entries are a
snapshot of the table. The table with the newest quorate ring wins. Ties go to the commonest amf.conf, then to
the most members, then to the lowest node id. A table without services loses to any table that has some.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Iterator, Mapping
from enum import IntEnum
from itertools import starmap
from typing import Any, Final, get_args

from aisexec.config.types.mount_units import MountKind
from aisexec.config.types.resources import KEY_SIZE, unpack_key
from aisexec.services.base.messages import ExecHeader, exec_id
from aisexec.services.base.service import AnomalyError
from aisexec.services.failover.amf import named_fields
from aisexec.services.failover.amf.header import AMF_OP, AmfOp, Function, Slots, pack_text, unpack_text
from aisexec.services.failover.amf.limits import ATTRIBUTE_BYTES_MAX, TEXT_MAX
from aisexec.services.failover.amf.messages import (
    NOTIFY_OPERATIONS,
    SERVICE,
    AdminCommand,
    AdminState,
    AgentNotified,
    AmfMessage,
    AssignmentDone,
    ComponentPresence,
    Continue,
    DaemonRestarting,
    DiskClaim,
    DiskClaims,
    DisksFree,
    EnterPhase,
    ErrorCleared,
    ErrorReported,
    FailbackDue,
    FailuresCounted,
    Fitness,
    FitnessReport,
    ForeignCopy,
    Go,
    Hello,
    Keep,
    LeaseConfirmed,
    Leftover,
    LeftoverReport,
    LeftoversStopped,
    MismatchIdle,
    MountSource,
    MountSources,
    MoveOverdue,
    NamedReport,
    NodeDisk,
    NodeDisks,
    NodeIdle,
    NodeLeaving,
    NodeRunning,
    NodeStopping,
    NotifyAgents,
    PositionQueried,
    PositionReport,
    QueryPositions,
    ReleaseNode,
    ReleaseUnit,
    ReloadApplied,
    ReloadPosition,
    RenewLease,
    RestoreAttribute,
    RunningUnit,
    ServicesStopped,
    SetAttribute,
    Shortfall,
    ShutdownAnnounced,
    SnapshotEntry,
    StepPending,
    StrayReport,
    TableChecksum,
    TargetCaughtUp,
    UnitFailed,
    UnitPresence,
    Wait,
    WaitReason,
    WaitReport,
)
from aisexec.services.failover.amf.names import EntityRef
from aisexec.services.failover.amf.positions.types import POSITION_MAX
from aisexec.services.ledger.decision import Claim
from aisexec_ipc.layouts.amf import Entity, Operation, Presence


class Kind(IntEnum):
    """The values of `detail` that tell apart the messages with the function CONTINUE."""

    PLAIN = 0
    HELLO = 1
    LEASE_CONFIRMED = 2
    MISMATCH_IDLE = 3
    RELOAD_APPLIED = 4
    FAILBACK_DUE = 5
    FITNESS = 16
    DRAINED_FITNESS = 17
    KEEP = 48
    STOPPING = 49
    SHUTDOWN = 50
    SERVICES_STOPPED = 51
    DISKS_FREE = 56
    FAILURES = 58
    STRAYS = 60
    LEFTOVERS = 70
    WAITS = 71
    DISK_CLAIMS = 80
    MOUNT_SOURCES = 81
    NODE_DISKS = 82
    CHECKSUM = 90
    RELOAD_POSITION = 91
    POSITION = 92
    QUERY_POSITIONS = 100
    POSITION_QUERIED = 101
    TARGET_CAUGHT_UP = 102
    MOVE_OVERDUE = 103
    # Earlier releases have used 24 and 40.


_NAMED_REPORTS: Final = {kind.__name__.encode(): kind for kind in get_args(NamedReport)}
_TEXT_SEPARATOR = b"\xff"  # UTF-8 never has this byte
_WITHOUT_DRAIN = struct.Struct("<BI")
_DISK_CLAIM = struct.Struct("<II?")
_MOUNT_SOURCE = struct.Struct("<IBHH")
_NODE_DISK = struct.Struct("<I???HH")
_FOREIGN_COPY = struct.Struct("<??HH")
# The entries of `LeftoverReport` and `WaitReport`. Each ends with the sizes of the two texts that follow it.
_LEFTOVER = struct.Struct(f"<{KEY_SIZE}s??HH")
_WAIT = struct.Struct("<IBIHH")
# The sizes of a snapshot entry's named fields and of its text, which follow in this order.
_ENTRY_SIZES = struct.Struct("<HH")
# Flags of a `Hello` message, which are carried in the header field `unit`.
_UNSURE = 2
# Capability flags that all supported releases set. They are part of the wire format.
_HELLO_CAPABILITIES = 1 | 16 | 32
_TRACKS_CONFLICTS = 1
# Values and flags of `detail` in CLEAN, FAILED and ATTRIBUTE.
_LEAVING = 1
_AUTO_REPAIR = 1
_NODE_FAILED = 2
_PERSISTENT = 1
_DELETED = 2
_IF_NEWER = 4


_ENCODERS: Final[Mapping[type, Callable[[Any], Slots]]] = {
    Go: lambda m: Slots(Function.GO, m.ring, m.claim),
    EnterPhase: lambda m: Slots(Function.BEGIN, detail=m.phase),
    ReleaseNode: lambda m: Slots(Function.ABANDON, m.ring, m.nodeid),
    ReleaseUnit: lambda m: Slots(Function.ABANDON, m.ring, unit=m.unit),
    Continue: lambda m: Slots(Function.CONTINUE, detail=Kind.PLAIN),
    Keep: lambda m: Slots(Function.CONTINUE, m.ring, Kind.KEEP, payload=_pack_numbers(m.instances)),
    Hello: lambda m: Slots(Function.CONTINUE, _TRACKS_CONFLICTS, Kind.HELLO, _hello_flags(m), m.ring),
    LeaseConfirmed: lambda m: Slots(
        Function.CONTINUE, m.ring, Kind.LEASE_CONFIRMED, m.nodeid, m.admin_time
    ),
    MismatchIdle: lambda m: Slots(Function.CONTINUE, m.ring, Kind.MISMATCH_IDLE),
    NodeStopping: lambda m: Slots(Function.CONTINUE, m.ring, Kind.STOPPING),
    ShutdownAnnounced: lambda m: Slots(Function.CONTINUE, m.ring, Kind.SHUTDOWN, m.takes_quorum),
    ServicesStopped: lambda m: Slots(Function.CONTINUE, m.ring, Kind.SERVICES_STOPPED),
    DiskClaims: lambda m: Slots(
        Function.CONTINUE, m.ring, Kind.DISK_CLAIMS, payload=b"".join(starmap(_DISK_CLAIM.pack, m.claims))
    ),
    MountSources: lambda m: Slots(Function.CONTINUE, detail=Kind.MOUNT_SOURCES, payload=_pack_sources(m)),
    NodeDisks: lambda m: Slots(
        Function.CONTINUE, m.ring, Kind.NODE_DISKS, len(m.current), payload=_pack_node_disks(m)
    ),
    DisksFree: lambda m: Slots(
        Function.CONTINUE, m.term, Kind.DISKS_FREE, m.nodeid, payload=_pack_numbers(m.instances)
    ),
    StrayReport: lambda m: Slots(
        Function.CONTINUE, m.ring, Kind.STRAYS, len(m.unchecked), *_pack_strays(m)
    ),
    LeftoverReport: lambda m: Slots(
        Function.CONTINUE, m.ring, Kind.LEFTOVERS, len(m.new or ()), m.new is not None, _pack_leftovers(m)
    ),
    WaitReport: lambda m: Slots(Function.CONTINUE, m.ring, Kind.WAITS, payload=_pack_waits(m)),
    ReloadApplied: lambda m: Slots(Function.CONTINUE, detail=Kind.RELOAD_APPLIED),
    ReloadPosition: lambda m: Slots(Function.CONTINUE, m.ring, Kind.RELOAD_POSITION, m.checksum),
    PositionReport: lambda m: Slots(
        Function.CONTINUE, detail=Kind.POSITION, payload=named_fields.pack(m, POSITION_MAX)
    ),
    FitnessReport: lambda m: _fitness_fields(m.unit, m.fitness),
    NodeIdle: lambda m: Slots(Function.CLEAN, m.ring, payload=pack_text(m.reason)),
    NodeLeaving: lambda m: Slots(Function.CLEAN, m.ring, _LEAVING, payload=pack_text(m.reason)),
    NodeRunning: lambda m: Slots(
        Function.HOLDS, m.ring, _TRACKS_CONFLICTS, m.is_stuck, payload=_pack_units(m.units)
    ),
    DaemonRestarting: lambda m: Slots(Function.RETURNS),
    TableChecksum: lambda m: Slots(Function.CONTINUE, m.position, Kind.CHECKSUM, m.epoch, m.checksum),
    RenewLease: lambda m: Slots(Function.RENEW, m.serial),
    LeftoversStopped: lambda m: Slots(Function.GONE, instance=m.instance),
    AssignmentDone: lambda m: Slots(Function.DONE, m.serial, 0, m.unit, m.instance),
    StepPending: lambda m: Slots(Function.DONE, 0, m.component << 1 | m.stopping, m.unit, m.instance),
    UnitPresence: lambda m: Slots(Function.PRESENCE, 0, m.presence, m.unit),
    ComponentPresence: lambda m: Slots(
        Function.PRESENCE,
        detail=Presence.INSTANTIATED if m.registered else Presence.UNINSTANTIATED,
        unit=m.unit,
        instance=m.component + 1,
    ),
    UnitFailed: lambda m: Slots(
        Function.FAILED,
        number=m.serial,
        detail=_AUTO_REPAIR * m.auto_repair | _NODE_FAILED * m.node_failed,
        unit=m.unit,
        payload=pack_text(m.reason),
    ),
    ErrorReported: lambda m: Slots(
        Function.ERROR, 0, m.recovery, m.unit, m.component, pack_text(m.reason)
    ),
    ErrorCleared: lambda m: Slots(Function.ERROR, unit=m.unit, instance=m.component),
    QueryPositions: lambda m: Slots(Function.CONTINUE, m.group, Kind.QUERY_POSITIONS),
    PositionQueried: lambda m: Slots(Function.CONTINUE, detail=Kind.POSITION_QUERIED, unit=m.unit),
    TargetCaughtUp: lambda m: Slots(Function.CONTINUE, detail=Kind.TARGET_CAUGHT_UP, unit=m.unit),
    MoveOverdue: lambda m: Slots(Function.CONTINUE, m.serial, Kind.MOVE_OVERDUE, m.unit),
    FailbackDue: lambda m: Slots(Function.CONTINUE, detail=Kind.FAILBACK_DUE, unit=m.unit),
    FailuresCounted: lambda m: Slots(
        Function.CONTINUE, m.failures, Kind.FAILURES, m.unit, payload=pack_text(m.start_failure)
    ),
    AdminCommand: lambda m: Slots(
        Function.ADMIN, m.destination, m.operation, m.target.number, m.target.entity
    ),
    AdminState: lambda m: Slots(Function.ORDERS, payload=m.content),
    SetAttribute: lambda m: _attribute_fields(m, m.request, 0),
    RestoreAttribute: lambda m: _attribute_fields(m, m.time, _IF_NEWER),
    NotifyAgents: lambda m: Slots(
        Function.NOTIFY, m.request, NOTIFY_OPERATIONS.index(m.operation), m.unit, m.after
    ),
    AgentNotified: lambda m: Slots(Function.NOTIFIED, m.request, unit=m.unit),
}


def encode(message: AmfMessage, time: int, digest: int) -> bytes:
    """Return the bytes of a message. Its header carries the sender's clock and configuration digest."""
    named = b""
    is_plain_presence = isinstance(message, UnitPresence) and not message.note
    if is_plain_presence or not isinstance(message, NamedReport):
        slots = _ENCODERS[type(message)](message)
    else:
        slots = _carrier_of(message)
        named = type(message).__name__.encode() + b" " + named_fields.pack(message, TEXT_MAX)
    function, number, detail, unit, instance, payload = slots
    header = ExecHeader(exec_id(SERVICE, function), AMF_OP.size + len(payload) + len(named))
    op = AmfOp(header, time, digest, number, detail, unit, instance, len(named))
    return AMF_OP.pack(op) + payload + named


def _carrier_of(report: NamedReport) -> Slots:
    """Return the message to which a report's named fields are appended. Receivers read only those fields."""
    if not isinstance(report, UnitPresence):
        return Slots(Function.CONTINUE)
    return _ENCODERS[UnitPresence](report)


def decode_stamp(data: bytes) -> tuple[int, int]:
    """Return the sender's clock and configuration digest from an encoded message."""
    op = AMF_OP.unpack(data)
    return op.time, op.digest


def decode(function: Function, data: bytes) -> AmfMessage:
    """Return the message in `data`. Raise AnomalyError if a field has an impossible value."""
    op = AMF_OP.unpack(data)
    payload = data[AMF_OP.size :]
    try:
        if op.named_size:
            return _decode_named(bytes(payload[-op.named_size :]))
        return _DECODERS[function](op, payload)
    except ValueError as error:
        raise AnomalyError(f"{function.name}: {error}") from None


def check_kind(function: Function, data: bytes) -> None:
    """Raise AnomalyError if `decode` returns `Continue` in place of a message that this release lacks."""
    if function is Function.CONTINUE and (kind := AMF_OP.unpack(data).detail) not in _KIND_DECODERS:
        raise AnomalyError(f"the content of the unknown kind {kind}; the message counts as Continue")
    if function is Function.NOTIFY and (operation := AMF_OP.unpack(data).detail) >= len(NOTIFY_OPERATIONS):
        raise AnomalyError(f"the unknown agent operation {operation}; the message counts as Continue")


def _decode_named(named: bytes) -> AmfMessage:
    name, _, fields = named.partition(b" ")
    if name not in _NAMED_REPORTS:
        raise ValueError(f"the report {name[:TEXT_MAX]!r} is unknown")
    report: AmfMessage = named_fields.unpack(_NAMED_REPORTS[name], fields, TEXT_MAX)
    return report


def _decode_continue(op: AmfOp, payload: bytes) -> AmfMessage:
    # A member that knows the kind runs the scheduler after the message. This node must do the same, or
    # their tables would differ.
    decoder = _KIND_DECODERS.get(op.detail)
    return Continue() if decoder is None else decoder(op, payload)


def _decode_hello(op: AmfOp, payload: bytes) -> AmfMessage:
    return Hello(op.instance, bool(op.unit & _UNSURE))


def _decode_fitness(op: AmfOp, payload: bytes) -> FitnessReport:
    texts = [*payload.split(_TEXT_SEPARATOR, 2), b"", b""]  # the sender omits empty texts at the end
    reason, not_leading, not_ready = map(unpack_text, texts[:3])
    return FitnessReport(op.unit, Fitness(Shortfall(op.instance), op.number, reason, not_leading, not_ready))


def _decode_drained_fitness(op: AmfOp, payload: bytes) -> AmfMessage:
    if len(payload) < _WITHOUT_DRAIN.size:
        raise ValueError(f"the fitness report of a drained node cannot have {len(payload)} bytes")
    shortfall, weight = _WITHOUT_DRAIN.unpack_from(payload)
    unit, fitness = _decode_fitness(op, payload[_WITHOUT_DRAIN.size :])
    return FitnessReport(unit, fitness._replace(without_drain=(Shortfall(shortfall), weight)))


def _decode_clean(op: AmfOp, payload: bytes) -> AmfMessage:
    return (NodeLeaving if op.detail == _LEAVING else NodeIdle)(op.number, unpack_text(payload))


def _decode_done(op: AmfOp, payload: bytes) -> AmfMessage:
    if op.number:  # assignment serials start at 1
        return AssignmentDone(op.unit, op.instance, op.number)
    return StepPending(op.unit, op.instance, op.detail >> 1, bool(op.detail & 1))


def _decode_presence(op: AmfOp, payload: bytes) -> AmfMessage:
    presence = Presence(op.detail)
    if op.instance:
        return ComponentPresence(op.unit, op.instance - 1, presence is Presence.INSTANTIATED)
    return UnitPresence(op.unit, presence)


def _decode_error(op: AmfOp, payload: bytes) -> AmfMessage:
    if op.detail:
        return ErrorReported(op.unit, op.instance, op.detail, unpack_text(payload))
    return ErrorCleared(op.unit, op.instance)


def _decode_attribute(op: AmfOp, payload: bytes) -> AmfMessage:
    name, _, value = payload.decode("utf-8", "replace").partition("\0")
    kind = RestoreAttribute if op.detail & _IF_NEWER else SetAttribute
    persistent = bool(op.detail & _PERSISTENT)
    deleted = op.detail & _DELETED
    return kind(op.unit, name, persistent, None if deleted else value, op.number)


def _decode_notify(op: AmfOp, payload: bytes) -> AmfMessage:
    if op.detail >= len(NOTIFY_OPERATIONS):
        return Continue()
    return NotifyAgents(op.unit, NOTIFY_OPERATIONS[op.detail], bool(op.instance), op.number)


_DECODERS: Final[Mapping[Function, Callable[[AmfOp, bytes], AmfMessage]]] = {
    Function.GO: lambda op, _: Go(op.number, Claim.decode(op.detail)),
    Function.RENEW: lambda op, _: RenewLease(op.number),
    Function.ABANDON: lambda op, _: (
        ReleaseNode(op.number, op.detail) if op.detail else ReleaseUnit(op.number, op.unit)
    ),
    Function.CLEAN: _decode_clean,
    Function.BEGIN: lambda op, _: EnterPhase(op.detail),
    Function.DONE: _decode_done,
    Function.PRESENCE: _decode_presence,
    Function.FAILED: lambda op, text: UnitFailed(
        op.unit, op.number, unpack_text(text), bool(op.detail & _AUTO_REPAIR), bool(op.detail & _NODE_FAILED)
    ),
    Function.CONTINUE: _decode_continue,
    Function.ADMIN: lambda op, _: AdminCommand(
        Operation(op.detail), EntityRef(Entity(op.instance), op.unit), op.number
    ),
    Function.GONE: lambda op, _: LeftoversStopped(op.instance),
    Function.ERROR: _decode_error,
    Function.ORDERS: lambda _, payload: AdminState(payload),
    Function.ATTRIBUTE: _decode_attribute,
    Function.NOTIFY: _decode_notify,
    Function.NOTIFIED: lambda op, _: AgentNotified(op.unit, op.number),
    Function.HOLDS: lambda op, payload: NodeRunning(op.number, _unpack_units(payload), bool(op.unit)),
    Function.RETURNS: lambda op, _: DaemonRestarting(),
}


def _hello_flags(hello: Hello) -> int:
    return _HELLO_CAPABILITIES | _UNSURE * hello.unsure


def _fitness_fields(unit: int, fitness: Fitness) -> Slots:
    kind, payload = Kind.FITNESS, _pack_reasons(fitness)
    if fitness.without_drain is not None:
        kind, payload = Kind.DRAINED_FITNESS, _WITHOUT_DRAIN.pack(*fitness.without_drain) + payload
    return Slots(Function.CONTINUE, fitness.weight, kind, unit, fitness.shortfall, payload)


def _attribute_fields(message: SetAttribute | RestoreAttribute, number: int, flags: int) -> Slots:
    flags |= _PERSISTENT * message.persistent | _DELETED * (message.value is None)
    payload = f"{message.name}\0{message.value or ''}".encode("utf-8", "replace")
    return Slots(Function.ATTRIBUTE, number, flags, message.nodeid, payload=payload)


def _pack_reasons(fitness: Fitness) -> bytes:
    """Encode a fitness report's texts."""
    texts = fitness.reason, fitness.not_leading, fitness.not_ready
    return _TEXT_SEPARATOR.join(map(pack_text, texts)).rstrip(_TEXT_SEPARATOR)


def _unpack_claims(payload: bytes) -> tuple[DiskClaim, ...]:
    if len(payload) % _DISK_CLAIM.size:
        raise ValueError(f"disk claims cannot have {len(payload)} bytes")
    return tuple(map(DiskClaim._make, _DISK_CLAIM.iter_unpack(payload)))


def _pack_sources(report: MountSources) -> bytes:
    return b"".join(_pack_named(_MOUNT_SOURCE, (node, kind), unit, "") for node, unit, kind in report.sources)


def _unpack_sources(op: AmfOp, payload: bytes) -> AmfMessage:
    entries = _unpack_named(_MOUNT_SOURCE, payload)
    return MountSources(tuple(MountSource(node, unit, MountKind(kind)) for node, kind, unit, _ in entries))


def _pack_node_disks(report: NodeDisks) -> bytes:
    disks = (_pack_named(_NODE_DISK, (node, *flags), name, uuid) for node, name, uuid, *flags in report.disks)
    return _pack_numbers(report.current) + b"".join(disks)


def _unpack_node_disks(op: AmfOp, payload: bytes) -> AmfMessage:
    if 4 * op.unit > len(payload):
        raise ValueError(f"{op.unit} nodes do not fit into {len(payload)} bytes")
    entries = _unpack_named(_NODE_DISK, payload[4 * op.unit :])
    disks = tuple(NodeDisk(node, name, uuid, *flags) for node, *flags, name, uuid in entries)
    return NodeDisks(op.number, disks, _unpack_numbers(payload[: 4 * op.unit]))


def _pack_leftovers(report: LeftoverReport) -> bytes:
    new = b"".join(checksum.to_bytes(8, "little") for checksum in report.new or ())
    return new + b"".join(
        _pack_named(_LEFTOVER, (key.pack(), *flags), service, label)
        for key, service, label, *flags in report.leftovers
    )


def _unpack_leftovers(op: AmfOp, payload: bytes) -> AmfMessage:
    if 8 * op.unit > len(payload):
        raise ValueError(f"{op.unit} new steps do not fit into {len(payload)} bytes")
    entries = _unpack_named(_LEFTOVER, payload[8 * op.unit :])
    leftovers = tuple(Leftover(unpack_key(key), name, label, *flags) for key, *flags, name, label in entries)
    new = struct.unpack_from(f"<{op.unit}Q", payload) if op.instance else None
    return LeftoverReport(op.number, leftovers, new)


def _pack_strays(report: StrayReport) -> tuple[int, bytes]:
    """Return the size of the encoded copies, and the payload that begins with them."""
    copies = b"".join(_pack_named(_FOREIGN_COPY, copy[:2], *copy[2:]) for copy in report.copies)
    return len(copies), copies + _pack_numbers(report.unchecked + report.found)


def _unpack_strays(op: AmfOp, payload: bytes) -> AmfMessage:
    copies = tuple(ForeignCopy(*entry) for entry in _unpack_named(_FOREIGN_COPY, payload[: op.instance]))
    groups = _unpack_numbers(payload[op.instance :])
    return StrayReport(op.number, groups[: op.unit], groups[op.unit :], copies)


def _pack_waits(report: WaitReport) -> bytes:
    return b"".join(_pack_named(_WAIT, (group, *wait[:2]), *wait[2:]) for group, wait in report.waits)


def _unpack_waits(op: AmfOp, payload: bytes) -> AmfMessage:
    entries = _unpack_named(_WAIT, payload)
    waits = tuple((group, Wait(WaitReason(reason), *rest)) for group, reason, *rest in entries)
    return WaitReport(op.number, waits)


def _pack_named(head: struct.Struct, fields: Iterable[object], service: str, text: str) -> bytes:
    """Encode an entry. Receivers compare the service's name, so only the text is truncated."""
    name = service.encode("utf-8", "surrogateescape")
    rest = pack_text(text)
    return head.pack(*fields, len(name), len(rest)) + name + rest


def _unpack_named(head: struct.Struct, payload: bytes) -> Iterator[tuple[Any, ...]]:
    at = 0
    while at + head.size <= len(payload):
        *fields, name_size, text_size = head.unpack_from(payload, at)
        middle = at + head.size + name_size
        name = payload[at + head.size : middle]
        at = middle + text_size
        yield *fields, name.decode("utf-8", "surrogateescape"), unpack_text(payload[middle:at])
    if at != len(payload):
        raise ValueError("the last entry of a report is truncated")


def _pack_numbers(numbers: Iterable[int]) -> bytes:
    return b"".join(number.to_bytes(4, "little") for number in numbers)


def _unpack_numbers(payload: bytes) -> tuple[int, ...]:
    return tuple(int.from_bytes(payload[at : at + 4], "little") for at in range(0, len(payload), 4))


def _pack_units(units: Iterable[RunningUnit]) -> bytes:
    return _pack_numbers(unit.unit << 2 | unit.complete << 1 | unit.standby for unit in units)


def _unpack_units(payload: bytes) -> tuple[RunningUnit, ...]:
    return tuple(RunningUnit(word >> 2, bool(word & 1), bool(word & 2)) for word in _unpack_numbers(payload))


_KIND_DECODERS: Final[Mapping[int, Callable[[AmfOp, bytes], AmfMessage]]] = {
    Kind.PLAIN: lambda op, _: Continue(),
    Kind.HELLO: _decode_hello,
    Kind.LEASE_CONFIRMED: lambda op, _: LeaseConfirmed(op.number, op.unit, op.instance),
    Kind.MISMATCH_IDLE: lambda op, _: MismatchIdle(op.number),
    Kind.RELOAD_APPLIED: lambda op, _: ReloadApplied(),
    Kind.QUERY_POSITIONS: lambda op, _: QueryPositions(op.number),
    Kind.POSITION_QUERIED: lambda op, _: PositionQueried(op.unit),
    Kind.TARGET_CAUGHT_UP: lambda op, _: TargetCaughtUp(op.unit),
    Kind.MOVE_OVERDUE: lambda op, _: MoveOverdue(op.unit, op.number),
    Kind.FAILBACK_DUE: lambda op, _: FailbackDue(op.unit),
    Kind.FITNESS: _decode_fitness,
    Kind.DRAINED_FITNESS: _decode_drained_fitness,
    Kind.KEEP: lambda op, payload: Keep(op.number, _unpack_numbers(payload)),
    Kind.STOPPING: lambda op, _: NodeStopping(op.number),
    Kind.SHUTDOWN: lambda op, _: ShutdownAnnounced(op.number, bool(op.unit)),
    Kind.SERVICES_STOPPED: lambda op, _: ServicesStopped(op.number),
    Kind.DISKS_FREE: lambda op, payload: DisksFree(op.number, op.unit, _unpack_numbers(payload)),
    Kind.FAILURES: lambda op, payload: FailuresCounted(op.unit, op.number, unpack_text(payload)),
    Kind.STRAYS: _unpack_strays,
    Kind.LEFTOVERS: _unpack_leftovers,
    Kind.WAITS: _unpack_waits,
    Kind.DISK_CLAIMS: lambda op, payload: DiskClaims(op.number, _unpack_claims(payload)),
    Kind.MOUNT_SOURCES: _unpack_sources,
    Kind.NODE_DISKS: _unpack_node_disks,
    Kind.CHECKSUM: lambda op, _: TableChecksum(op.unit, op.number, op.instance),
    Kind.POSITION: lambda _, payload: named_fields.unpack(PositionReport, bytes(payload), POSITION_MAX),
    Kind.RELOAD_POSITION: lambda op, _: ReloadPosition(op.number, op.unit),
}


# Snapshots.


def pack_entry(entry: SnapshotEntry) -> bytes:
    """Return the bytes of one snapshot entry."""
    # The text follows the fields, because JSON could make 40 MB of attributes six times as long.
    text = pack_text(entry.text, ATTRIBUTE_BYTES_MAX)
    fields = named_fields.pack(entry._replace(text="") if text else entry, TEXT_MAX)
    return _ENTRY_SIZES.pack(len(fields), len(text)) + fields + text


def unpack_entries(packed: bytes) -> list[SnapshotEntry]:
    """Return the snapshot entries of a STATE message. Raise AnomalyError if it is malformed."""
    try:
        return list(_named_entries(packed))
    except (ValueError, struct.error) as error:
        raise AnomalyError(f"AMF snapshot entry: {error}") from None


def _named_entries(packed: bytes) -> Iterator[SnapshotEntry]:
    end = 0
    while end < len(packed):
        fields_size, text_size = _ENTRY_SIZES.unpack_from(packed, end)
        fields_at = end + _ENTRY_SIZES.size
        text_at = fields_at + fields_size
        end = text_at + text_size
        if end > len(packed) or text_size > ATTRIBUTE_BYTES_MAX:
            raise ValueError(f"it is truncated, or its text of {text_size} bytes is too long")
        entry = named_fields.unpack(SnapshotEntry, packed[fields_at:text_at], TEXT_MAX)
        yield entry._replace(text=packed[text_at:end].decode("utf-8", "ignore")) if text_size else entry
