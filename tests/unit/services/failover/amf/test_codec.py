"""AMF's encodings, compared with bytes that the encoders of earlier releases have produced."""

from typing import get_args

import pytest

from aisexec.config.types.mount_units import MountKind
from aisexec.config.types.resources import UNKNOWN_KEY
from aisexec.services.base.service import AnomalyError
from aisexec.services.failover.amf.codec import (
    decode,
    decode_stamp,
    encode,
    pack_entry,
    unpack_entries,
)
from aisexec.services.failover.amf.header import AMF_OP, Function
from aisexec.services.failover.amf.messages import (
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
    EntryKind,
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
    RecordStatus,
    ReleaseNode,
    ReleaseUnit,
    ReloadApplied,
    ReloadPosition,
    RenewLease,
    ReplicaReport,
    RestoreAttribute,
    RunningUnit,
    ServicesStopped,
    SetAttribute,
    Shortfall,
    ShutdownAnnounced,
    SnapshotEntry,
    StepPending,
    StrayReport,
    SwitchoverRole,
    TableChecksum,
    TargetCaughtUp,
    TroubleReport,
    UnitFailed,
    UnitPresence,
    Wait,
    WaitReason,
    WaitReport,
)
from aisexec.services.failover.amf.names import EntityRef
from aisexec.services.failover.amf.positions import ServerState
from aisexec.services.failover.amf.table.snapshot import restore, snapshot
from aisexec.services.failover.amf.table.state import Table
from aisexec.services.ledger.decision import Claim
from aisexec_ipc.layouts.amf import Entity, Operation, Presence
from tests.harness.failover import described

TIME, DIGEST = 1, 2
STAMP = "0100000000000000 0200000000000000"

# The bytes are: header, number, detail, unit, instance, padding and payload. STAMP follows the header.
MESSAGES = [
    (Go(8, 3),
     "00001700000000003800000000000000 0800000000000000 03000000 00000000 00000000 00000000"),
    (ReleaseUnit(8, 5),
     "02001700000000003800000000000000 0800000000000000 00000000 05000000 00000000 00000000"),
    (EnterPhase(2),
     "04001700000000003800000000000000 0000000000000000 02000000 00000000 00000000 00000000"),
    (ReleaseNode(8, 5),
     "02001700000000003800000000000000 0800000000000000 05000000 00000000 00000000 00000000"),
    (Continue(),
     "08001700000000003800000000000000 0000000000000000 00000000 00000000 00000000 00000000"),
    (Hello(8),
     "08001700000000003800000000000000 0100000000000000 01000000 31000000 08000000 00000000"),
    (Hello(8, unsure=True),
     "08001700000000003800000000000000 0100000000000000 01000000 33000000 08000000 00000000"),
    (LeaseConfirmed(8, 5, 9),
     "08001700000000003800000000000000 0800000000000000 02000000 05000000 09000000 00000000"),
    (MismatchIdle(8),
     "08001700000000003800000000000000 0800000000000000 03000000 00000000 00000000 00000000"),
    (ReloadApplied(),
     "08001700000000003800000000000000 0000000000000000 04000000 00000000 00000000 00000000"),
    (FailbackDue(3),  # release 1.3.4 decodes this as `Continue`
     "08001700000000003800000000000000 0000000000000000 05000000 03000000 00000000 00000000"),
    (FitnessReport(3, Fitness(Shortfall.LINK, 7, "why")),  # release 1.3.4 decodes this as `Continue`
     "08001700000000003b00000000000000 0700000000000000 10000000 03000000 02000000 00000000 776879"),
    (FitnessReport(3, Fitness(Shortfall.LINK, 7, "why", without_drain=(Shortfall.LINK, 6))),
     "08001700000000004000000000000000 0700000000000000 11000000 03000000 02000000 00000000"
     "02 06000000 776879"),  # release 1.10.0 decodes this as `Continue`
    (TroubleReport(3),
     "08001700000000005000000000000000 0000000000000000 00000000 00000000 00000000 18000000"
     + b'TroubleReport {"unit":3}'.hex()),
    (FailuresCounted(3, 7),
     "08001700000000003800000000000000 0700000000000000 3a000000 03000000 00000000 00000000"),
    (NodeIdle(8, "why"),
     "03001700000000003b00000000000000 0800000000000000 00000000 00000000 00000000 00000000 776879"),
    (NodeLeaving(8, "why"),
     "03001700000000003b00000000000000 0800000000000000 01000000 00000000 00000000 00000000 776879"),
    (NodeRunning(8, (RunningUnit(3, True, False), RunningUnit(4, False, True))),
     "11001700000000004000000000000000 0800000000000000 01000000 00000000 00000000 00000000 "
     "0d00000012000000"),
    (DaemonRestarting(),
     "12001700000000003800000000000000 0000000000000000 00000000 00000000 00000000 00000000"),
    (ReplicaReport(7, 2, ()),
     "08001700000000006600000000000000 0000000000000000 00000000 00000000 00000000 2e000000"
     + b'ReplicaReport {"ring":7,"term":2,"records":[]}'.hex()),
    (RenewLease(7),
     "01001700000000003800000000000000 0700000000000000 00000000 00000000 00000000 00000000"),
    (LeftoversStopped(4),
     "0a001700000000003800000000000000 0000000000000000 00000000 00000000 04000000 00000000"),
    (AssignmentDone(3, 4, 7),
     "05001700000000003800000000000000 0700000000000000 00000000 03000000 04000000 00000000"),
    (StepPending(3, 4, 2, stopping=True),
     "05001700000000003800000000000000 0000000000000000 05000000 03000000 04000000 00000000"),
    (UnitPresence(3, Presence.RESTARTING),
     "06001700000000003800000000000000 0000000000000000 05000000 03000000 00000000 00000000"),
    (UnitPresence(3, Presence.RESTARTING, "why"),
     "06001700000000007400000000000000 0000000000000000 05000000 03000000 00000000 3c000000"
     + b'UnitPresence {"unit":3,"presence":"RESTARTING","note":"why"}'.hex()),
    (ComponentPresence(3, 1, registered=True),
     "06001700000000003800000000000000 0000000000000000 03000000 03000000 02000000 00000000"),
    (ComponentPresence(3, 0, registered=False),
     "06001700000000003800000000000000 0000000000000000 01000000 03000000 01000000 00000000"),
    (UnitFailed(3, 7, "why", auto_repair=True),
     "07001700000000003b00000000000000 0700000000000000 01000000 03000000 00000000 00000000 776879"),
    (UnitFailed(3, 7, "why", auto_repair=False, node_failed=True),
     "07001700000000003b00000000000000 0700000000000000 02000000 03000000 00000000 00000000 776879"),
    (ErrorReported(3, 1, 2, "why"),
     "0b001700000000003b00000000000000 0000000000000000 02000000 03000000 01000000 00000000 776879"),
    (ErrorCleared(3, 1),
     "0b001700000000003800000000000000 0000000000000000 00000000 03000000 01000000 00000000"),
    (AdminCommand(Operation.SI_SWAP, EntityRef(Entity.INSTANCE, 4), 5),
     "09001700000000003800000000000000 0500000000000000 07000000 04000000 06000000 00000000"),
    (AdminState(b"{}"),
     "0c001700000000003a00000000000000 0000000000000000 00000000 00000000 00000000 00000000 7b7d"),
    (SetAttribute(5, "a", True, "b", 7),
     "0e001700000000003b00000000000000 0700000000000000 01000000 05000000 00000000 00000000 610062"),
    (RestoreAttribute(5, "a", False, None, 9),
     "0e001700000000003a00000000000000 0900000000000000 06000000 05000000 00000000 00000000 6100"),
    (NotifyAgents(3, "promote", after=True, request=7),
     "0f001700000000003800000000000000 0700000000000000 02000000 03000000 01000000 00000000"),
    (AgentNotified(3, 7),
     "10001700000000003800000000000000 0700000000000000 00000000 03000000 00000000 00000000"),
]  # fmt: skip

SNAPSHOT = (
    b'2\x00\x00\x00{"kind":"CLUSTER","detail":2,"number":1,"since":9}'
    b'#\x00\x00\x00{"kind":"NODE","unit":1,"detail":1}'
    b'-\x00\x00\x00{"kind":"NODE","unit":2,"detail":3,"flags":2}'
    b'\x1a\x00\x00\x00{"kind":"UNIT","detail":3}'
    b'#\x00\x03\x00{"kind":"UNIT","unit":1,"detail":1}bad'
    b'+\x00\x00\x00{"kind":"REGISTRATION","unit":1,"number":2}'
    b'?\x00\x00\x00{"kind":"ASSIGNMENT","detail":1,"flags":3,"number":1,"since":6}'
    b'\x1d\x00\x00\x00{"kind":"PLANNED","detail":1}'
    b'&\x00\x00\x00{"kind":"PLANNED","unit":1,"detail":2}'
    b'1\x00\x00\x00{"kind":"ADMIN","unit":2,"instance":2,"detail":2}'
    b'\x1f\x00\x00\x00{"kind":"MAINTENANCE","unit":2}'
    b'$\x00\x00\x00{"kind":"AWAITED_LEFTOVER","unit":2}'
    b'\x13\x00\x03\x00{"kind":"HANDOVER"}was'
    b'2\x00\x03\x00{"kind":"ATTRIBUTE","unit":1,"detail":1,"since":7}a\x00b'
)


def released(text):
    header, _, rest = text.partition(" ")
    return bytes.fromhex(header + STAMP + rest)


@pytest.mark.parametrize(("message", "text"), MESSAGES, ids=[type(one).__name__ for one, _ in MESSAGES])
def test_message_round_trips_through_the_released_encoding(message, text):
    data = released(text)
    assert encode(message, TIME, DIGEST) == data
    decoded = decode(Function(AMF_OP.unpack(data).header.id & 0xFFFF), data)
    assert (type(decoded), decoded) == (type(message), message)
    assert decode_stamp(data) == (TIME, DIGEST)


NEW_MESSAGES = [
    Keep(8, (0, 3)), NodeStopping(8), DisksFree(2**62, 3, (0, 3)),
    QueryPositions(2), PositionQueried(3), TargetCaughtUp(3), MoveOverdue(3, 17),
    ShutdownAnnounced(8, takes_quorum=True), ShutdownAnnounced(8, takes_quorum=False), ServicesStopped(8),
]  # fmt: skip
NEW_MESSAGES += [DiskClaims(8, (DiskClaim(0, 2, True), DiskClaim(1, 0, False)))]
NEW_MESSAGES += [StrayReport(8, (0, 3), (3,))]
NEW_MESSAGES += [StrayReport(8, (0,), (3,), (ForeignCopy(True, False, "db", "/dev/a is mounted on /b"),))]
WITH_ENTRIES = [
    MountSources((MountSource(2, "srv.mount", MountKind.BIND),)),
    LeftoverReport(8, (Leftover(UNKNOWN_KEY, "db,safApp=db", "/dev/sdb", True, False),), None),
    NodeDisks(8, (NodeDisk(2, "db,safApp=db", "1f-2e", True, False, True),)),
    NodeDisks(8, (), (2, 3)),
    LeftoverReport(8, (), (1, 2**64 - 1)),
    WaitReport(8, ((3, Wait(WaitReason.LEFTOVER, 2, "büro", "/dev/sdb")),)),
]
WITH_ENTRIES += [PositionReport(8, 1, (ServerState("0-1-5," * 150, "0-1-4", unwaited=3),), diverged=(2,))]
NEW_MESSAGES += WITH_ENTRIES


@pytest.mark.parametrize("message", WITH_ENTRIES)
def test_truncated_entry_is_an_anomaly(message):
    data = encode(message, TIME, DIGEST)
    for size in range(AMF_OP.size + 1, len(data)):
        with pytest.raises(AnomalyError):
            decode(Function.CONTINUE, data[:size])
NEW_MESSAGES += [TableChecksum(8, 2**40, 2**32 - 1), ReloadPosition(8, 2**32 - 1)]


@pytest.mark.parametrize("role", SwitchoverRole)
@pytest.mark.parametrize("remembers", [False, True])
def test_role_in_a_switchover_is_sent(role, remembers):
    message = ReplicaReport(7, 2, (RecordStatus(3, 4, True, remembers, switchover=role),))
    data = encode(message, TIME, DIGEST)
    assert decode(Function.CONTINUE, data) == message


def test_every_message_type_has_a_released_encoding():
    assert {type(one) for one, _ in MESSAGES} == set(get_args(AmfMessage)) - set(map(type, NEW_MESSAGES))


@pytest.mark.parametrize("message", NEW_MESSAGES)
def test_new_message_is_sent_under_a_function_that_the_previous_release_knows(message):
    data = encode(message, TIME, DIGEST)
    assert AMF_OP.unpack(data).header.id & 0xFFFF == Function.CONTINUE
    decoded = decode(Function.CONTINUE, data)
    assert (type(decoded), decoded) == (type(message), message)


@pytest.mark.parametrize("function", [Function.PRESENCE, Function.ADMIN])
def test_unknown_enum_value_is_an_anomaly(function):
    with pytest.raises(AnomalyError):
        decode(function, encode(Go(8, 99), TIME, DIGEST))


def test_snapshot_round_trips_through_the_released_encoding():
    table = Table(described("service web {\n run = x\n}\n", 2))
    restore(table, unpack_entries(SNAPSHOT))
    assert {entry.kind for entry in snapshot(table)} == set(EntryKind)
    assert b"".join(map(pack_entry, snapshot(table))) == SNAPSHOT
    assert (table.actives(0), table.unleased, table.maintenance, table.admin_time) == ([0], {2}, {2}, 9)


@pytest.mark.parametrize("character", ["a", '"', "\n", "\x01", "é"])
def test_no_character_makes_a_snapshot_longer(character):
    """The ring serves nobody until the snapshot has been sent."""
    entry = SnapshotEntry(EntryKind.ATTRIBUTE, text=character * 2000)
    packed = pack_entry(entry)
    assert len(packed) < len(entry.text.encode()) + 50
    assert unpack_entries(packed) == [entry]


def test_truncated_snapshot_is_an_anomaly():
    with pytest.raises(AnomalyError):
        list(unpack_entries(SNAPSHOT[:-1]))


def test_unknown_claim_allows_no_start():
    assert decode(Function.GO, encode(Go(8, 2), TIME, DIGEST)) == Go(8, Claim.NOTHING)
