"""The history as the commands print it."""

from __future__ import annotations

from aisexec_tools.common.amf.history import event_json, history_table
from libais.amf_admin import Event, EventKind


def test_repeated_failovers_are_all_listed():
    events = [Event(n, EventKind.STATE, "db", "beta", "active (was alpha: node lost)") for n in range(5)]
    assert [row[3] for row in history_table(events)] == ["active (was alpha: node lost)"] * 5


def test_command_names_its_user():
    by_root, by_other = (Event(1, EventKind.COMMAND, "db", "a", "service stop db", uid=n) for n in (0, 2**31))
    texts = [row[3] for row in history_table([by_root, by_other])]
    assert texts == ["service stop db, by root", "service stop db, by uid 2147483648"]
    assert {"user": "root", "uid": 0, "kind": "command"}.items() <= event_json(by_root).items()


def test_output_cannot_control_the_terminal():
    (row,) = history_table([Event(1, EventKind.ACTION, "db", "alpha", "failed: \x1b[2J\nx")])
    assert row[3] == "failed: \\x1b[2J\\nx"
