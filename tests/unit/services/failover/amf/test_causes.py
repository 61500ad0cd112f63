"""Causes travel as named fields, which no text can change."""

from typing import NamedTuple

import pytest
from hypothesis import given
from hypothesis import strategies as st

from aisexec.services.base.service import AnomalyError
from aisexec.services.failover.amf import named_fields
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

PHRASES = ["mount is still busy: used by vi", "its start may fail: a; b", "restarting now"]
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


def read(data):
    return decode(Function(AMF_OP.unpack(data).header.id & 0xFFFF), data)


def received(message):
    return read(encode(message, 0, 0))


def with_fields(named):
    header = AMF_OP.unpack(encode(Continue(), 0, 0))
    return AMF_OP.pack(header._replace(named_size=len(named))) + named


@pytest.mark.parametrize(("message", "named"), NAMED)
def test_names_on_the_wire_do_not_change(message, named):
    data = encode(message, 0, 0)
    assert data[-AMF_OP.unpack(data).named_size :] == named
    assert read(data) == read(with_fields(named)) == message


@given(ANY_TEXT, st.sampled_from(TroubleCause), st.booleans())
def test_no_text_changes_a_field(text, cause, is_planned):
    cut = cut_text(text, 200)
    assert received(TroubleReport(3, text, cause=cause)) == TroubleReport(3, cut, cause=cause)
    presence = UnitPresence(3, Presence.RESTARTING, text, is_planned and bool(text))
    assert received(presence) == presence._replace(note=cut)


def test_field_and_cause_of_a_later_release_are_ignored():
    data = with_fields(b'TroubleReport {"unit":3,"reason":"why","cause":"LATER","later":[1]}')
    assert read(data) == TroubleReport(3, "why")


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
        read(with_fields(named))


@pytest.mark.parametrize("cause", [cause for cause in TroubleCause if cause.is_finding])
def test_long_finding_keeps_its_cause_and_remedy(cause):
    finding = describe_finding(cause, "a; b is still busy: " + "ä" * 200, "install it")
    assert finding.remedy == "install it"
    assert received(finding) == finding


def test_snapshot_tells_a_stuck_node_from_a_failed_one():
    table = Table(described("service web {\n run = x\n}\n", 2))
    updates.set_node_stuck(table, 1, [RunningUnit(0, standby=False, complete=False)], 0)
    updates.set_node_fault(table, 2, table.nodes[1].fault)
    restored = Table(table.cluster)
    restore(restored, unpack_entries(b"".join(pack_entry(entry) for entry in snapshot(table))))
    assert restored.is_stuck(1)
    assert not restored.is_stuck(2)
