"""Causes travel as the sentences that release 1.11.0 sends and recognises."""

import pytest

from aisexec.services.failover.amf.cause_codec import (
    decode_finding,
    decode_trouble,
    encode_finding,
    encode_planned_restart,
    encode_trouble,
)
from aisexec.services.failover.amf.codec import AMF_OP, Function, decode, encode
from aisexec.services.failover.amf.messages import (
    EntryKind,
    RunningUnit,
    TroubleCause,
    TroubleReport,
    UnitPresence,
)
from aisexec.services.failover.amf.table import updates
from aisexec.services.failover.amf.table.snapshot import restore, snapshot
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Presence
from tests.harness.failover import described

# Each cause has a subject, details and the resulting text.
TROUBLES = {
    # These texts are those of release 1.11.0, which looks for them in the reports of other nodes.
    TroubleCause.STOP_HELD_UP: ("mount", "used by vi", "mount is still busy: used by vi"),
    TroubleCause.HELD_BY_FAILED_STOP: ("", "", "a failed stop holds all of the node's services"),
    TroubleCause.NOT_FOLLOWING: (
        "", "", "its replica may not follow the primary: the agent's notify action has not finished",
    ),
    TroubleCause.PROMOTED_BY_HAND: ("", "", "its replica has been promoted outside cluster control"),
    TroubleCause.ACTIVE_MEMBERS: ("", "a.service", "these of its systemd units are active: a.service"),
    TroubleCause.ONLY_GROUPS_UNITS: (
        "db.service", "a.service",
        "db.service only groups units that the cluster does not supervise: a.service",
    ),
    # Release 1.11.0 sends this text, and only displays it.
    TroubleCause.RESTART_LOOP: ("", " (last: web exited)", "it has failed repeatedly (last: web exited)"),
    TroubleCause.SLOW_STOP: ("", "15 min", "its planned stop may take up to 15 min"),
    TroubleCause.UNRESTORED_BIND: (
        "/a", "", "/a is a bind mount that a stop removes and no start restores: make it a mount step"
    ),
    TroubleCause.MOUNT_IN_THE_WAY: ("mount", "it is held", "mount would fail to stop, because it is held"),
    TroubleCause.CHECK_STARTS_PROCESSES: (
        "node check db", "", "node check db starts processes, which are killed after each check",
    ),
}  # fmt: skip


def received(function, message):
    return decode(function, encode(message, 0, 0))


FINDINGS = {
    TroubleCause.MAY_NOT_START: "its start may fail: ",
    TroubleCause.STARTS_AT_BOOT: "a boot would start it outside cluster control: ",
    TroubleCause.UNCHECKED: "its start checks have no result: ",
}


@pytest.mark.parametrize("cause", FINDINGS)
def test_long_finding_keeps_its_cause_and_remedy(cause):
    reason = encode_finding(cause, "a; b is still busy: " + "ä" * 200, "install it", 200)
    assert len(reason.encode()) <= 200
    assert reason.startswith(FINDINGS[cause])
    assert decode_trouble(reason) is cause
    assert decode_finding(reason)[1] == "install it"


@pytest.mark.parametrize("cause", [c for c in TroubleCause if c not in (TroubleCause.OTHER, *FINDINGS)])
def test_cause_travels_as_its_released_text(cause):
    subject, details, text = TROUBLES[cause]
    data = encode(TroubleReport(3, encode_trouble(cause, subject, details)), 0, 0)
    assert data[AMF_OP.size :] == text.encode()
    assert decode(Function.CONTINUE, data) == TroubleReport(3, text, cause=cause)


@pytest.mark.parametrize(
    ("reason", "cause"),
    [
        ("", TroubleCause.OTHER),
        ("web is not running", TroubleCause.OTHER),
        ("web failed: a failed stop holds all of the node's services", TroubleCause.OTHER),
        ("it has failed repeatedly (last: the port is still busy: 80)", TroubleCause.RESTART_LOOP),
    ],
)
def test_quoted_output_does_not_replace_the_cause(reason, cause):
    assert received(Function.CONTINUE, TroubleReport(3, reason)).cause is cause


def test_planned_restart_is_told_from_a_failure():
    note = encode_planned_restart("at an operator's request")
    assert note == "restarting at an operator's request"  # the text of release 1.11.0
    assert received(Function.PRESENCE, UnitPresence(3, Presence.RESTARTING, note)).is_planned_restart
    failure = UnitPresence(3, Presence.RESTARTING, "web exited; restarting it")
    assert not received(Function.PRESENCE, failure).is_planned_restart


def test_snapshot_carries_a_stuck_node_as_its_fault():
    table = Table(described("service web {\n run = x\n}\n", 2))
    updates.set_node_stuck(table, 1, [RunningUnit(0, standby=False, complete=False)], 0)
    updates.set_node_fault(table, 2, "web failed to start")
    entries = list(snapshot(table))
    faults = [entry.text for entry in entries if entry.kind is EntryKind.NODE]
    assert faults == ["it cannot stop a service", "web failed to start"]
    restored = Table(table.cluster)
    restore(restored, entries)
    assert restored.is_stuck(1)
    assert not restored.is_stuck(2)
