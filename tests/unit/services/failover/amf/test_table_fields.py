"""A snapshot, a merge and a reload do to each field of the table what docs/internals/amf.md declares."""

import re
from copy import deepcopy
from dataclasses import fields

import pytest

from aisexec.services.base.messages import PROTOCOL_LEVEL
from aisexec.services.failover.amf.messages import PositionReport
from aisexec.services.failover.amf.table import events
from aisexec.services.failover.amf.table.reload import migrate
from aisexec.services.failover.amf.table.snapshot import restore, snapshot
from aisexec.services.failover.amf.table.state import Table
from tests.harness.node import ROOT
from tests.released.table_replay import tables, traces

SECTION = (ROOT / "docs/internals/amf.md").read_text().split("## The table\n")[1].split("\n#")[0]
ROWS = [line.strip("| ").split(" | ") for line in SECTION.splitlines() if line.startswith("| `")]
DECLARED = {name: effects for names, *effects in ROWS for name in re.findall(r"`(\w+)`", names)}


def copied(table):
    return deepcopy(table, {id(table.cluster): table.cluster, id(table.ties): table.ties})


def restored(table):
    received = Table(table.cluster)
    restore(received, snapshot(table))
    return received


def merged(table):
    events.on_merge(table)
    events.on_new_ring(table, all_report=False)
    return table


def reloaded(table):
    return migrate(table, table.cluster, has_all_hellos=True)


def without_details(table):
    """Remove the parts of records that snapshots omit."""
    for state in table.units:
        state.note, state.last_failure, state.step = "", "", None
    for assignments in table.assignments:
        for assignment in assignments.values():
            assignment.unconfirmed = set()
    return table


@pytest.fixture(scope="module")
def samples():
    """For each field, a replayed table in which the field has left its initial value."""
    found, blank = {}, None
    wanted = {name for name, effects in DECLARED.items() if "derived" not in effects}
    wanted -= {"findings", "start_failures", "recovering", "shutdowns"}  # the recorded release lacks these
    wanted -= {"positions", "held_moves"}
    for trace in traces().values():
        for table in tables(trace):
            blank = blank if blank and blank.cluster is table.cluster else Table(table.cluster)
            for name in wanted - found.keys():
                is_usual = table.all_have_ledger or name == "all_have_ledger"
                if is_usual and getattr(table, name) != getattr(blank, name):
                    found[name] = without_details(copied(table))
                    if name != "protocol_level":  # the page declares the rules of this release
                        found[name].protocol_level = PROTOCOL_LEVEL
        if found.keys() == wanted:
            found["findings"] = copied(found["troubles"])
            found["findings"].findings = dict(found["troubles"].troubles)
            found["start_failures"] = copied(found["failures"])
            found["start_failures"].start_failures = dict.fromkeys(found["failures"].failures, "it failed")
            found["recovering"] = copied(found["troubles"])
            found["recovering"].recovering = {0}
            found["shutdowns"] = copied(found["troubles"])
            found["shutdowns"].shutdowns = {1: True}
            found["positions"] = copied(found["troubles"])
            found["positions"].positions = {0: PositionReport(8, 0)}
            found["held_moves"] = copied(found["troubles"])
            found["held_moves"].held_moves = {0: False}
            return found
    raise AssertionError(f"no recorded input changes {wanted - found.keys()}")


def test_every_field_is_declared():
    assert DECLARED.keys() == {field.name for field in fields(Table)}


@pytest.mark.tier("ci")
@pytest.mark.parametrize(("column", "transition"), list(enumerate([restored, merged, reloaded])))
def test_transition_has_the_declared_effect(samples, column, transition):
    for name, table in samples.items():
        effect = DECLARED[name][column]
        if effect != "set":
            blank = Table(table.cluster)
            expected = {"carried": table, "kept": table, "omitted": blank, "reset": blank}[effect]
            assert getattr(without_details(transition(copied(table))), name) == getattr(expected, name), name
