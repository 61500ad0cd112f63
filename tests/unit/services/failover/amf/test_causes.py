"""Causes travel as named fields, and as the sentences of release 1.11.0 in a ring with such a member."""

from typing import NamedTuple

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aisexec.services.base.messages import LEVEL_1_11_0, LEVEL_1_12_0
from aisexec.services.base.service import AnomalyError
from aisexec.services.failover.amf import named_fields, previous_release
from aisexec.services.failover.amf.codec import decode, encode, pack_entry, unpack_entries
from aisexec.services.failover.amf.header import AMF_OP, Function
from aisexec.services.failover.amf.messages import (
    Continue,
    RecordStatus,
    ReplicaReport,
    RunningUnit,
    SwitchoverRole,
    TroubleCause,
    TroubleReport,
    UnitPresence,
)
from aisexec.services.failover.amf.names import cut_text
from aisexec.services.failover.amf.runner.start_checks import describe_finding
from aisexec.services.failover.amf.table import updates
from aisexec.services.failover.amf.table.snapshot import restore, snapshot
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layout import U32
from aisexec_ipc.layouts.amf import Presence
from tests.harness.failover import described

OLD, NEW = LEVEL_1_11_0, LEVEL_1_12_0

RELEASED_TEXTS = {
    TroubleCause.STOP_HELD_UP: "mount is still busy: used by vi",
    TroubleCause.HELD_BY_FAILED_STOP: "a failed stop holds all of the node's services",
    TroubleCause.NOT_FOLLOWING: (
        "its replica may not follow the primary: the agent's notify action has not finished"
    ),
    TroubleCause.PROMOTED_BY_HAND: "its replica has been promoted outside cluster control",
    TroubleCause.ACTIVE_MEMBERS: "these of its systemd units are active: a.service",
    TroubleCause.ONLY_GROUPS_UNITS: "db.service only groups units that the cluster does not supervise: a",
    TroubleCause.RESTART_LOOP: "it has failed repeatedly (last: the port is still busy: 80)",
    TroubleCause.SLOW_STOP: "its planned stop may take up to 15 min",
    TroubleCause.UNRESTORED_BIND: (
        "/a is a bind mount that a stop removes and no start restores: make it a mount step"
    ),
    TroubleCause.MOUNT_IN_THE_WAY: "mount would fail to stop, because it is held",
    TroubleCause.CHECK_STARTS_PROCESSES: "node check db starts processes, which are killed after each check",
    TroubleCause.OTHER: "web failed: a failed stop holds all of the node's services",
}
PHRASES = [*RELEASED_TEXTS.values(), "restarting now"]
ANY_TEXT = st.sampled_from(PHRASES) | st.text(st.characters(), max_size=300)

NAMED = [
    (TroubleReport(3), b'TroubleReport {"unit":3}'),
    (TroubleReport(3, "büsy", True, cause=TroubleCause.STOP_HELD_UP),
     'TroubleReport {"unit":3,"reason":"büsy","has_failed":true,"cause":"STOP_HELD_UP"}'.encode()),
    (UnitPresence(3, Presence.RESTARTING, "why", is_planned_restart=True),
     b'UnitPresence {"unit":3,"presence":"RESTARTING","note":"why","is_planned_restart":true}'),
    (ReplicaReport(7, 2, (RecordStatus(3, 4, True, False, False, SwitchoverRole.SOURCE),)),
     b'ReplicaReport {"ring":7,"term":2,"records":[{"group":3,"stored":4,"is_certain":true,"remembers":false,'
     b'"can_store":false,"switchover":"SOURCE"}]}'),
]  # fmt: skip


def read(data, level):
    return decode(Function(AMF_OP.unpack(data).header.id & 0xFFFF), data, level)


def received(message, level):
    return read(encode(message, 0, 0, level), level)


def with_fields(named):
    header = AMF_OP.unpack(encode(Continue(), 0, 0, NEW))
    return AMF_OP.pack(header._replace(named_size=len(named))) + named


@pytest.mark.parametrize(("message", "named"), NAMED)
def test_names_on_the_wire_do_not_change(message, named):
    data = encode(message, 0, 0, NEW)
    assert data[-AMF_OP.unpack(data).named_size :] == named
    assert read(data, NEW) == read(with_fields(named), NEW) == message


@given(ANY_TEXT, st.sampled_from(TroubleCause), st.booleans())
def test_no_text_changes_a_field(text, cause, is_planned):
    cut = cut_text(text, 200)
    assert received(TroubleReport(3, text, cause=cause), NEW) == TroubleReport(3, cut, cause=cause)
    presence = UnitPresence(3, Presence.RESTARTING, text, is_planned and bool(text))
    assert received(presence, NEW) == presence._replace(note=cut)


def test_field_and_cause_of_a_later_release_are_ignored():
    data = with_fields(b'TroubleReport {"unit":3,"reason":"why","cause":"LATER","later":[1]}')
    assert read(data, NEW) == TroubleReport(3, "why")


def test_new_field_needs_only_a_default():
    class Earlier(NamedTuple):
        unit: U32

    class Later(NamedTuple):
        unit: U32
        is_new: bool = False

    assert named_fields.unpack(Later, named_fields.pack(Earlier(1), 9), 9) == Later(1)
    assert named_fields.unpack(Earlier, named_fields.pack(Later(1, True), 9), 9) == Earlier(1)


@pytest.mark.parametrize(
    "named",
    [
        b"Unknown {}",
        b"TroubleReport {}",
        b"TroubleReport []",
        b'TroubleReport {"unit":3',
        b'TroubleReport {"unit":-1}',
        b'TroubleReport {"unit":true}',
        b'TroubleReport {"unit":3,"reason":"\xff"}',
        b'UnitPresence {"unit":3,"presence":"LATER"}',
        pytest.param(b"TroubleReport " + b"[" * 100_000, id="nested"),
    ],
)
def test_malformed_fields_are_an_anomaly(named):
    with pytest.raises(AnomalyError):
        read(with_fields(named), NEW)


@pytest.mark.parametrize("level", [OLD, NEW])
@pytest.mark.parametrize("cause", previous_release.FINDINGS)
def test_long_finding_keeps_its_cause_and_remedy(cause, level):
    finding = describe_finding(cause, "a; b is still busy: " + "ä" * 200, "install it")
    assert finding.remedy == "install it"
    assert received(finding, level) == finding


@pytest.mark.parametrize("cause", [cause for cause in TroubleCause if not cause.is_finding])
def test_previous_release_gets_and_sends_a_cause_as_its_text(cause):
    report = TroubleReport(3, RELEASED_TEXTS[cause], cause=cause)
    data = encode(report, 0, 0, OLD)
    assert data[AMF_OP.size :] == report.reason.encode()
    assert read(data, OLD) == read(data, NEW) == report


@pytest.mark.parametrize("is_planned", [False, True])
def test_presence_that_was_queued_before_an_older_member_joined_is_not_lost(is_planned):
    note = "restarting at an operator's request" if is_planned else "web exited; restarting it"
    presence = UnitPresence(3, Presence.RESTARTING, note, is_planned)
    assert received(presence, OLD) == presence
    assert read(encode(presence, 0, 0, NEW), OLD) == presence._replace(note=note.ljust(200))


@pytest.mark.parametrize("report", [TroubleReport(3, "why"), ReplicaReport(7, 2, ())])
def test_other_queued_reports_count_as_continue_beside_an_older_member(report):
    assert type(read(encode(report, 0, 0, NEW), OLD)) is Continue


@pytest.mark.parametrize("level", [OLD, NEW])
def test_snapshot_tells_a_stuck_node_from_a_failed_one(level):
    table = Table(described("service web {\n run = x\n}\n", 2))
    updates.set_node_stuck(table, 1, [RunningUnit(0, standby=False, complete=False)], 0)
    updates.set_node_fault(table, 2, previous_release.STUCK_NODE_FAULT if level == NEW else "web failed")
    restored = Table(table.cluster)
    restore(restored, unpack_entries(b"".join(pack_entry(entry, level) for entry in snapshot(table)), level))
    assert restored.is_stuck(1)
    assert not restored.is_stuck(2)
