"""The service definitions are cluster state, and a reload needs equal files on all nodes."""

from __future__ import annotations

from dataclasses import replace

import pytest

from aisexec.config.types.cluster import NOTHING
from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import u8, u32
from aisexec.services.configuration.definitions.engine import STATE_FILE, Definitions
from aisexec.services.configuration.definitions.warning import WARNING_KEY
from aisexec.services.configuration.reload import NOT_IN_USE
from aisexec.services.failover.amf.runner.inventory import Record
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.history import Delivered, Regular
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse
from tests.harness.failover import NAMES, described
from tests.harness.shared.sim.configurations import DB, TWO
from tests.harness.shared.sim.definitions import (
    OTHER,
    PG,
    RENAMED,
    is_undisturbed,
    make,
    reload,
    restart,
    start,
    started,
    stop,
)
from tests.harness.shared.sim.records import starts_and_stops

TWO_KEYS = {"quorum.expected_votes": u32(2), "quorum.two_node": u8(1)}

RENAME_BY_RESTART = """
seed 1
nodes 1 2 3
quorum provider=1
heal 60
0 start 1
0 start 2
0 start 3
0.5 use 3 11 amf
3 edit 1 added
3 edit 2 added
3 edit 3 added
4 reload 1
8 amf.order 3 11 si_swap safSi=six,safApp=six
10 use 2 12 amf
10 use 1 13 amf
11 amf.stuck 3 11 six 20
11 amf.stuck 2 12 six 20
12 edit 1 renamed
12 edit 2 renamed
12 edit 3 renamed
13 amf.restart 1 13 upgrade
13 amf.restart 2 12 upgrade
13 amf.restart 3 11 upgrade
"""


def pair():
    return started(2, keys=TWO_KEYS, quorum=TWO)


def users(cluster, conf):
    """Return the running nodes that use these definitions."""
    wanted, nodes = described(conf, cluster.count), cluster.nodes.values()
    return [NAMES[one.nodeid - 1] for one in nodes if one.up and one.executive.options.amf == wanted]


def warning(cluster, name):
    return cluster.node(name).executive.map.text(WARNING_KEY)


# Reloads.


@pytest.mark.parametrize("at", ["alpha", "beta"])
def test_reload_with_a_file_changed_on_the_idle_node_is_refused_and_failover_still_works(at):
    cluster = pair()
    cluster.conf(OTHER, "beta")
    error, message = reload(cluster, at)
    assert error is CsError.INVALID_PARAM
    assert all(part in message for part in ("amf.conf differs", "node 1", "node 2"))
    cluster.pass_time(10)
    assert is_undisturbed(cluster)
    stop(cluster, "alpha")
    assert cluster.runs("db", "beta")
    assert users(cluster, DB) == ["beta"]


def test_reload_is_refused_if_the_quorum_sections_differ():
    cluster = started()
    node = cluster.node("gamma")
    node.options = replace(node.options, quorum=replace(node.options.quorum, last_man_standing=True))
    error, message = reload(cluster)
    assert error is CsError.INVALID_PARAM
    assert "quorum.last_man_standing differs: 0 on node 1 and 1 on node 3." in message


def test_new_definitions_take_effect_at_one_position_and_before_the_answer(monkeypatch):
    cluster, positions = started(), []
    use = Definitions._use

    def watched(self, generation, document):
        delivered = (one for one in reversed(cluster.history.records) if isinstance(one, Delivered))
        positions.append(next(one.message for one in delivered if one.incarnation[0] == self.context.nodeid))
        use(self, generation, document)

    monkeypatch.setattr(Definitions, "_use", watched)
    cluster.conf(PG)
    assert reload(cluster, "beta") == (CsError.OK, "")
    assert "beta" in users(cluster, PG)
    cluster.pass_time(5)
    assert positions == positions[:1] * 3
    assert not any("differs" in line for line in cluster.log(1))


def test_partition_without_quorum_does_not_change_the_definitions():
    cluster = started()
    cluster.partition([1, 2], [3])
    cluster.settle([3])
    cluster.conf(PG, "gamma")
    assert reload(cluster, "gamma") == (CsError.OK, NOT_IN_USE)
    cluster.heal()
    cluster.settle(cluster.nodes)
    cluster.pass_time(5)
    assert users(cluster, DB) == ["alpha", "beta", "gamma"]
    assert "amf.conf on node 3 differs" in warning(cluster, "alpha")
    assert is_undisturbed(cluster)


# Restarts.


@pytest.mark.tier("all")
def test_service_renamed_by_restarting_all_nodes_never_runs_under_both_names():
    result = run(parse(RENAME_BY_RESTART))
    assert not result.failed, result.what + result.crash
    last = starts_and_stops(result.history, "six", "seven")[-3:]
    assert last == [("runs", "six"), ("ended", "six"), ("runs", "seven")]


@pytest.mark.tier("all")
@pytest.mark.parametrize("order", [("alpha", "beta", "gamma"), ("gamma", "beta", "alpha")])
@pytest.mark.parametrize("authenticated", [True, False])
def test_new_file_takes_effect_when_the_last_node_has_restarted_with_it(order, authenticated):
    cluster = started(authenticated=authenticated)
    cluster.node("alpha").guard.inject("stuck", "db", 15)
    for name in order:
        assert is_undisturbed(cluster)
        assert users(cluster, DB) == ["alpha", "beta", "gamma"]
        cluster.conf(PG, name)
        restart(cluster, name)
    assert cluster.wait(lambda: cluster.running("pg"), 30.0)
    assert starts_and_stops(cluster.history, "db", "pg") == RENAMED
    assert [warning(cluster, name) for name in order] == ["", "", ""]


@pytest.mark.tier("all")
def test_planted_fault_of_using_the_own_file_at_once_is_caught(monkeypatch):
    monkeypatch.setattr(Definitions, "_restore", lambda self: "")
    plan = parse(RENAME_BY_RESTART.replace("upgrade", "kill"))
    assert not run(plan).failed, "rule CLEAR still waits for the old name to stop"
    for name in ("is_leftover", "is_orphan"):
        monkeypatch.setattr(Record, name, False)
    assert "one active" in run(plan).what


def test_node_that_starts_with_another_file_follows_the_cluster_warns_and_takes_over():
    cluster = pair()
    cluster.conf(PG, "beta")
    restart(cluster, "beta")
    assert "amf.conf on node 2 differs" in warning(cluster, "beta")
    assert warning(cluster, "beta") in "".join(cluster.log(2))
    assert is_undisturbed(cluster)
    stop(cluster, "alpha")
    assert cluster.runs("db", "beta")
    assert users(cluster, DB) == ["beta"], "its file does not take effect because its peer is gone"


@pytest.mark.tier("all")
@pytest.mark.parametrize("count", [1, 3])
@pytest.mark.parametrize("quorum", [QuorumOptions(), None], ids=["quorum", "none"])
def test_cluster_that_starts_with_new_files_never_starts_the_old_services(count, quorum):
    cluster = started(count, quorum=quorum)
    stop(cluster, *reversed(NAMES[:count]))
    before = starts_and_stops(cluster.history, "db")
    cluster.conf(PG)
    start(cluster, *NAMES[:count])
    assert cluster.runs("pg", "alpha")
    assert starts_and_stops(cluster.history, "db") == before


def test_first_start_with_differing_files_uses_the_commonest():
    cluster = make()
    cluster.conf(PG, "alpha")
    cluster.start()
    assert cluster.runs("db", "alpha")
    assert users(cluster, DB) == ["alpha", "beta", "gamma"]


def test_later_start_with_differing_files_uses_the_stored_definitions():
    cluster = started()
    stop(cluster, "gamma", "beta", "alpha")
    cluster.conf(PG, "alpha", "beta")
    start(cluster, "alpha", "beta", "gamma")
    assert cluster.runs("db", "alpha")
    assert "node 1, node 2 differs" in warning(cluster, "gamma")


def test_damaged_state_file_is_ignored():
    cluster = started()
    stop(cluster, "gamma")
    machine = cluster.node("gamma").machine
    machine.store(STATE_FILE, machine.load(STATE_FILE)[:-20])
    start(cluster, "gamma")
    assert any(f"Ignoring the state file {STATE_FILE}" in line for line in cluster.log(3))
    assert users(cluster, DB) == ["alpha", "beta", "gamma"]


# Absent nodes and merges.


def test_absent_node_holds_back_a_change_by_restart_but_not_a_reload():
    cluster = started()
    stop(cluster, "gamma")
    cluster.conf(PG, "alpha", "beta")
    restart(cluster, "beta")
    restart(cluster, "alpha")
    assert users(cluster, DB) == ["alpha", "beta"]
    assert reload(cluster) == (CsError.OK, "")
    assert cluster.runs("pg", "alpha")


@pytest.mark.tier("all")
@pytest.mark.parametrize("size", [0, 3000], ids=["one part", "many parts"])
def test_node_that_missed_a_reload_gets_the_definitions_without_another_ring(size):
    cluster = started()
    stop(cluster, "gamma")
    new = PG.replace("bin/db", "bin/db " + " ".join(f"{7**number % 10**40:x}" for number in range(size)))
    cluster.reload(new, "alpha", "beta")
    since = len(cluster.history.records)
    start(cluster, "gamma")
    assert users(cluster, new) == ["alpha", "beta", "gamma"]
    assert cluster.order(Operation.SI_SWAP, "pg", "gamma") == "OK"
    assert cluster.runs("pg", "gamma")
    rings = [one for one in cluster.history.records[since:] if isinstance(one, Regular)]
    assert len([one for one in rings if one.incarnation[0] == 1]) == 1


def test_unencrypted_ring_carries_no_definitions_and_the_node_runs_nothing_until_it_has_the_file():
    cluster = started(authenticated=False)
    stop(cluster, "gamma")
    cluster.reload(PG, "alpha", "beta")
    start(cluster, "gamma")
    assert users(cluster, PG) == ["alpha", "beta"]
    assert not cluster.engine("gamma").status.participates
    assert any("Cannot follow the cluster's service definitions" in line for line in cluster.log(3))
    assert not any(message[:4] == b"\1\0\16\0" for message in cluster.history.messages)
    cluster.reload(PG)
    cluster.pass_time(5)
    assert cluster.order(Operation.SI_SWAP, "pg", "gamma") == "OK"
    assert cluster.runs("pg", "gamma")


def test_node_without_encryption_ignores_definitions_that_a_peer_sends():
    cluster = started()
    stop(cluster, "gamma")
    cluster.reload(PG, "alpha", "beta")
    cluster.node("gamma").options = replace(cluster.node("gamma").options, authenticated=False)
    start(cluster, "gamma")
    assert any(message[:4] == b"\1\0\16\0" for message in cluster.history.messages)
    assert users(cluster, DB) == ["gamma"]


def test_service_renamed_by_the_majority_waits_for_the_partitioned_node():
    cluster = started()
    cluster.node("alpha").guard.inject("stuck", "db", 1)
    cluster.partition([1], [2, 3])
    cluster.settle([2, 3])
    cluster.reload(PG, "beta", "gamma", at="beta")
    assert cluster.runs("pg", "beta")
    cluster.heal()
    cluster.settle(cluster.nodes)
    cluster.pass_time(3)
    assert users(cluster, PG) == ["alpha", "beta", "gamma"]
    assert starts_and_stops(cluster.history, "db", "pg") == RENAMED


@pytest.mark.parametrize(("first", "second"), [("alpha", "beta"), ("beta", "alpha")])
def test_later_change_wins_when_both_halves_of_two_nodes_have_changed(first, second):
    cluster = pair()
    cluster.node("alpha").guard.inject("stuck", "db", 10)
    cluster.partition([1], [2])
    cluster.pass_time(5)
    cluster.reload(DB + DB.replace("service db", "service web"), first, at=first)
    cluster.pass_time(1)
    cluster.reload(PG, second, at=second)
    cluster.heal()
    assert cluster.wait(lambda: cluster.running("pg"), 40.0)
    assert users(cluster, PG) == ["alpha", "beta"]
    assert starts_and_stops(cluster.history, "db", "pg") == RENAMED


# Nodes that do not take part.


def without_file_on_gamma(conf):
    cluster = make(conf=conf)
    cluster.node("gamma").options = replace(cluster.node("gamma").options, amf=NOTHING)
    assert cluster.start().runs("db", "alpha")
    return cluster


def test_node_without_a_file_runs_nothing_and_does_not_hold_back_changes():
    on_two = " nodes = alpha beta\n}"
    cluster = without_file_on_gamma(DB.replace("}", on_two))
    cluster.reload(PG.replace("}", on_two), "alpha", "beta", at="gamma")
    assert cluster.runs("pg", "alpha")
    assert cluster.node("gamma").executive.options.amf == NOTHING
    assert not cluster.node("gamma").machine.load(STATE_FILE)
    assert not warning(cluster, "alpha")


def test_reload_is_refused_if_a_node_that_should_run_services_has_no_file():
    error, message = reload(without_file_on_gamma(DB), "gamma")
    assert error is CsError.INVALID_PARAM
    assert "node 3 has no amf.conf" in message


def test_removing_all_files_stops_the_services_and_adding_them_starts_them():
    cluster = started()
    for node in cluster.nodes.values():
        node.options = replace(node.options, amf=NOTHING)
    assert reload(cluster) == (CsError.OK, "")
    assert cluster.runs("db")
    cluster.reload(PG)
    assert cluster.wait(lambda: cluster.running("pg"), 20.0)
