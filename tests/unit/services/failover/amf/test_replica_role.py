"""The table of a replica's roles."""

from types import SimpleNamespace

import pytest

from aisexec.services.failover.amf.replica.role import TRANSITIONS, Change, ReplicaRole, Role


@pytest.fixture
def logged():
    return []


@pytest.fixture
def role(logged):
    return ReplicaRole(SimpleNamespace(log=lambda level, text: logged.append(text)))


def test_only_evidence_ends_the_writes_of_a_primary():
    ends = {(old, change) for (old, change), new in TRANSITIONS.items() if new is Role.UNPROMOTED}
    found = {(old, Change.FOUND_UNPROMOTED) for old in Role}
    assert ends == {*found, (Role.CONFIRMING_DEMOTION, Change.SUCCEEDED)}


def test_replica_may_write_from_the_decision_to_promote_until_a_demotion_has_succeeded(role, logged):
    role.apply(Change.BEGIN_PROMOTION, "db")
    for change in Change.FAILED, Change.BEGIN_DEMOTION, Change.ACTION_BEGAN, Change.ACTION_ENDED:
        role.apply(change)
        assert (role.may_write, role.name) == (True, "db")
        assert role.is_demoting == (change is Change.ACTION_BEGAN)
    role.apply(Change.SUCCEEDED)
    assert (role.may_write, role.name, logged) == (False, "", [])


def test_missing_transition_is_logged_and_changes_nothing(role, logged):
    role.apply(Change.FOUND_PRIMARY, "db")
    role.apply(Change.SUCCEEDED)
    assert role.may_write
    assert logged == ["Ignoring SUCCEEDED for db, which is PRIMARY; please report this anomaly"]
