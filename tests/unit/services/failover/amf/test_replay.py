"""The table makes the same assignments as that of the previous release, with which it can share a ring."""

import pytest

from aisexec.services.failover.amf.table import events, reload, scheduler, updates
from aisexec.services.failover.amf.table.scheduler import candidates
from tests.released.table_replay import differences

pytestmark = pytest.mark.tier("ci")


def test_recorded_inputs_lead_to_the_recorded_assignments():
    assert list(differences()) == []


CHANGED_RULES = [
    (scheduler, "candidates", lambda table, group: candidates(table, group)[::-1]),
    (scheduler, "GROUPS_PER_MESSAGE", 7),
    (scheduler, "_may_meet_excluded", lambda *_: False),
    (scheduler, "_waits_for_newcomers", lambda *_: False),
    (scheduler, "waits_for_dependents", lambda *_: False),
    (reload, "_hold_back_new_instances", lambda *_: None),
    (events, "apply_fitness", lambda *_: None),
    (updates, "note_failure", lambda *_: None),
    (updates, "put_attribute", lambda *_, if_newer: None),
    (updates, "retain", lambda *_: None),
    (updates, "set_node_stopping", lambda *_: None),
]


@pytest.mark.tier("all")
@pytest.mark.parametrize("rule", CHANGED_RULES, ids=lambda rule: rule[1])
def test_recording_exposes_a_changed_rule(monkeypatch, rule):
    monkeypatch.setattr(*rule)
    assert any(differences())
