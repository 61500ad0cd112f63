"""The encodings that a ring with a member of release 1.11.0 needs. The next release deletes this file.

That release has no named fields. It finds a cause by searching a text for the phrases below, which a
program's output can contain too. In its ring, all members search in the same way, so that they agree.
"""

from __future__ import annotations

import struct
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from aisexec.services.base.service import AnomalyError
from aisexec.services.failover.amf.header import AmfOp, Function, Slots, pack_text, unpack_text
from aisexec.services.failover.amf.limits import ATTRIBUTE_BYTES_MAX, TEXT_MAX
from aisexec.services.failover.amf.messages import (
    AmfMessage,
    EntryKind,
    NamedReport,
    RecordStatus,
    ReplicaReport,
    SnapshotEntry,
    TroubleCause,
    TroubleReport,
    UnitPresence,
)
from aisexec_ipc.layout import I64, U8, U16, U32, U64, Layout
from aisexec_ipc.layouts.amf import Presence

WHOLE_REASONS: Final[Mapping[TroubleCause, str]] = {
    TroubleCause.HELD_BY_FAILED_STOP: "a failed stop holds all of the node's services",
    TroubleCause.NOT_FOLLOWING: (
        "its replica may not follow the primary: the agent's notify action has not finished"
    ),
    TroubleCause.PROMOTED_BY_HAND: "its replica has been promoted outside cluster control",
}

PHRASES: Final[Mapping[TroubleCause, str]] = {
    TroubleCause.STOP_HELD_UP: " is still busy: ",
    TroubleCause.SLOW_STOP: "its planned stop may take up to ",
    TroubleCause.RESTART_LOOP: "it has failed repeatedly",
    TroubleCause.ACTIVE_MEMBERS: "these of its systemd units are active: ",
    TroubleCause.ONLY_GROUPS_UNITS: " only groups units that the cluster does not supervise: ",
    TroubleCause.CHECK_STARTS_PROCESSES: " starts processes, which are killed after each check",
    TroubleCause.MOUNT_IN_THE_WAY: " would fail to stop, because ",
    TroubleCause.UNRESTORED_BIND: (
        " is a bind mount that a stop removes and no start restores: make it a mount step"
    ),
}
"""The causes whose reason has a subject before the phrase, or details after it."""

FINDINGS: Final[Mapping[TroubleCause, str]] = {
    TroubleCause.MAY_NOT_START: "its start may fail: ",
    TroubleCause.STARTS_AT_BOOT: "a boot would start it outside cluster control: ",
    TroubleCause.UNCHECKED: "its start checks have no result: ",
}
"""The causes whose reason begins with the phrase, and ends with a remedy."""

PLANNED_RESTART: Final = "restarting "
STUCK_NODE_FAULT: Final = "it cannot stop a service"

# Values of `detail` in messages with the function CONTINUE.
_REPLICA_REPORT, _TROUBLE = 24, 40
KINDS: Final = (_REPLICA_REPORT, _TROUBLE)

# The payload of a replica report: the term, and then one entry for each group.
_TERM = struct.Struct("<q")
_RECORD_STATUS = struct.Struct("<Iq??")


class AmfEntry(NamedTuple):
    """The header of a snapshot entry, followed by `text_size` bytes of text."""

    number: U64
    since: I64
    unit: U32
    instance: U32
    text_size: U16
    kind: U8
    detail: U8
    flags: U8


AMF_ENTRY = Layout(AmfEntry, align=0)


def encode(report: NamedReport) -> Slots:
    """Return a report as release 1.11.0 sends it."""
    match report:
        case TroubleReport(unit, reason, has_failed, is_unknown):
            return Slots(Function.CONTINUE, has_failed, _TROUBLE, unit, is_unknown, pack_text(reason))
        case UnitPresence(unit, presence, note):
            return Slots(Function.PRESENCE, 0, presence, unit, 0, pack_text(note))
    records = b"".join(map(_pack_record_status, report.records))
    return Slots(Function.CONTINUE, report.ring, _REPLICA_REPORT, payload=_TERM.pack(report.term) + records)


def carrier_of(report: NamedReport) -> Slots:
    """Return the message to which a report's named fields are appended.

    A member of release 1.11.0 can join while the report is queued. All members then read only this message.
    Each new ring repeats the other reports, but a presence must not get lost. Its note is padded, because
    that release would read the named fields as a part of a shorter note.
    """
    if not isinstance(report, UnitPresence):
        return Slots(Function.CONTINUE)
    assert report.note, "padding would turn a plain presence into a failure"
    slots = encode(report)
    return slots._replace(payload=slots.payload.ljust(TEXT_MAX))


def decode(function: Function, op: AmfOp, payload: bytes) -> AmfMessage | None:
    """Return the report in a message, or None if today's codec reads the message."""
    if function is Function.PRESENCE and payload and not op.instance:
        note = unpack_text(payload)
        return UnitPresence(op.unit, Presence(op.detail), note, note.startswith(PLANNED_RESTART))
    if function is Function.CONTINUE and op.detail == _TROUBLE:
        reason = unpack_text(payload)
        cause = cause_in(reason)
        description, _, remedy = reason.rpartition("; ") if cause.is_finding else ("", "", "")
        return TroubleReport(op.unit, reason, bool(op.number), bool(op.instance), cause, description, remedy)
    if function is Function.CONTINUE and op.detail == _REPLICA_REPORT:
        if len(payload) % _RECORD_STATUS.size != _TERM.size:
            raise ValueError(f"a replica report cannot have {len(payload)} bytes")
        records = (_unpack_record_status(*row) for row in _RECORD_STATUS.iter_unpack(payload[_TERM.size :]))
        return ReplicaReport(op.number, _TERM.unpack_from(payload)[0], tuple(records))
    return None


def cause_in(reason: str) -> TroubleCause:
    """Return the cause that a reason's text names. The first phrase counts."""
    for cause, text in WHOLE_REASONS.items():
        if reason == text:
            return cause
    for cause, text in FINDINGS.items():
        if reason.startswith(text):
            return cause
    positions = {cause: reason.find(phrase) for cause, phrase in PHRASES.items() if phrase in reason}
    return min(positions, key=positions.__getitem__, default=TroubleCause.OTHER)


def _pack_record_status(status: RecordStatus) -> bytes:
    stored = status.stored if status.can_store else ~status.stored  # the sign carries `can_store`
    return _RECORD_STATUS.pack(status.group, stored, status.is_certain, status.remembers)


def _unpack_record_status(group: int, stored: int, is_certain: bool, remembers: bool) -> RecordStatus:
    return RecordStatus(group, max(stored, ~stored), is_certain, remembers, can_store=stored >= 0)


def pack_entry(entry: SnapshotEntry) -> bytes:
    """Return the bytes of one snapshot entry."""
    text = pack_text(entry.text, ATTRIBUTE_BYTES_MAX if entry.kind is EntryKind.ATTRIBUTE else TEXT_MAX)
    kind, unit, instance, detail, flags, number, since, *_ = entry
    return AMF_ENTRY.pack(AmfEntry(number, since, unit, instance, len(text), kind, detail, flags)) + text


def unpack_entries(packed: bytes) -> Iterator[SnapshotEntry]:
    """Yield the snapshot entries of a STATE message. Raise AnomalyError if it is malformed."""
    at = 0
    kinds = {int(kind): kind for kind in EntryKind}
    while at < len(packed):
        number, since, unit, instance, text_size, kind, detail, flags = AMF_ENTRY.unpack(packed, at)
        at += AMF_ENTRY.size
        if kind not in kinds or at + text_size > len(packed):
            raise AnomalyError(
                f"AMF snapshot entry has an unknown kind ({kind}) or truncated text ({text_size} bytes)"
            )
        text = packed[at : at + text_size].decode("utf-8", "replace")
        at += text_size
        is_stuck = kind == EntryKind.NODE and text == STUCK_NODE_FAULT
        yield SnapshotEntry(kinds[kind], unit, instance, detail, flags, number, since, text, is_stuck)
