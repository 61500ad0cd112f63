"""The record of current replicas follows the data through edits of amf.conf."""

from __future__ import annotations

from unittest.mock import patch

import pytest

from aisexec.config.types.findings import Finding
from aisexec.config.types.options import ConfigResult
from aisexec.services.configuration.definitions.engine import Definitions
from aisexec.services.configuration.distribution.messages import Result
from aisexec.services.configuration.reload import Reload
from aisexec.services.failover.amf.table import data_updates
from aisexec.services.failover.amf.table.attributes import AttributeKey
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import NAMES
from tests.harness.shared.sim.amf_promotion import events, promoted
from tests.harness.shared.sim.distribution import apply, make, request, write


def service(name, agent="pgsql port=1"):
    return f"service {name} {{\n agent = ocf:heartbeat:{agent}\n standby = all\n nodes = alpha beta\n}}\n"


DB, PG = service("db"), service("pg")
COPY, RENAMED_COPY = DB.replace("heartbeat", "local"), service("db", "mine port=1")
WEB = "service web {\n run = /bin/web\n}\n"
SETTLING = 3


def started(count=2, previous="", text=DB):
    """Return a cluster, the node of its primary and the node of its replica."""
    cluster = make(count)
    for name in NAMES[:count]:
        write(cluster.node(name), text)
        cluster.node(name).is_previous_release = name == previous
    assert cluster.start().wait(lambda: promoted(cluster), 20)
    cluster.pass_time(1)
    (primary,) = promoted(cluster)
    return cluster, primary, "beta" if primary == "alpha" else "alpha"


def order(cluster, *words):
    assert cluster.order(*words) == "OK"
    cluster.pass_time(1)


def edit(cluster, text, at="alpha"):
    """Apply a file, and return the warnings of the preview."""
    outcome = apply(cluster, text, at)
    assert outcome.result is Result.APPLIED, outcome
    cluster.pass_time(SETTLING)
    return "".join(map(str, outcome.nodes[0].warnings))


def leave_only_a_stale_replica(cluster, primary, replica):
    order(cluster, Operation.LOCK, replica)
    order(cluster, Operation.LOCK, primary)
    order(cluster, Operation.UNLOCK, replica)


def assert_waits_for(cluster, newest):
    assert promoted(cluster) == []
    order(cluster, Operation.UNLOCK, newest)
    assert cluster.wait(lambda: promoted(cluster), 20)
    assert promoted(cluster) == [newest]


def assert_operator_chooses(cluster, name, node):
    assert promoted(cluster) == []
    assert "it is unknown which has the newest data" in "".join(cluster.why(name))
    order(cluster, Operation.PROMOTE_WITH_DATA_LOSS, name, node)
    assert promoted(cluster) == [node]


def reboot(cluster, *names):
    for name in names:
        cluster.node(name).power_off()
    for name in names:
        cluster.node(name).power_on()
    cluster.pass_time(3 * SETTLING)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("texts", [[PG], [WEB, PG], [service(name, "pgsql port=2") for name in ("db", "pg")]])
def test_renamed_service_promotes_no_stale_replica(texts):
    cluster, primary, replica = started()
    leave_only_a_stale_replica(cluster, primary, replica)
    for text in texts:
        assert edit(cluster, text) == ""
    assert_waits_for(cluster, primary)


def test_rollback_of_a_rename_finds_the_newest_record():
    cluster, *nodes = started()
    edit(cluster, PG)
    (old,) = promoted(cluster)
    (new,) = set(nodes) - {old}
    order(cluster, Operation.SI_SWAP, "pg", new)
    leave_only_a_stale_replica(cluster, new, old)
    edit(cluster, DB)
    assert_waits_for(cluster, new)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("texts", [[COPY], [WEB, RENAMED_COPY], [PG.replace("heartbeat", "local")]])
def test_copied_agent_promotes_no_stale_replica(texts):
    cluster, primary, replica = started()
    leave_only_a_stale_replica(cluster, primary, replica)
    warnings = [edit(cluster, text) for text in texts]
    name = texts[-1].split()[1]
    assert f"unclear whose data {name} has" in warnings[-1]
    assert_operator_chooses(cluster, name, replica)


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("text", [COPY, RENAMED_COPY], ids=["copy", "renamed"])
def test_primary_keeps_its_role_under_a_copied_agent(text):
    cluster, _, primary = started()
    order(cluster, Operation.SI_SWAP, "db", primary)
    assert "only its primary will count as current" in edit(cluster, text)
    assert promoted(cluster) == [primary]
    order(cluster, Operation.LOCK, primary)
    assert cluster.wait(lambda: promoted(cluster) not in ([], [primary]), 20)


def test_primary_of_other_data_is_not_current_under_a_copy_of_an_earlier_agent():
    cluster, primary, replica = started()
    leave_only_a_stale_replica(cluster, primary, replica)
    edit(cluster, service("db", "mine port=2"))
    assert_operator_chooses(cluster, "db", replica)
    warning = edit(cluster, COPY)
    assert_operator_chooses(cluster, "db", replica)
    assert "even if db has a primary now" in warning


def test_preview_says_that_the_rollback_of_an_agent_needs_the_operator():
    cluster, primary, _ = started()
    edit(cluster, COPY)
    assert promoted(cluster) == [primary]
    warning = edit(cluster, DB)
    assert_operator_chooses(cluster, "db", primary)
    assert "only while it has a primary" not in warning
    assert "even if db has a primary now" in warning


@pytest.mark.tier("all")
@pytest.mark.parametrize("has_primary", [False, True])
def test_power_loss_after_each_write_of_a_change_of_the_agent(has_primary):
    for writes in range(1, 100):
        cluster, primary, replica = started()
        order(cluster, Operation.LOCK, replica)
        if not has_primary:
            order(cluster, Operation.LOCK, primary)
        stored = []
        for node in cluster.nodes.values():
            node.disk.store = lambda *file, save=node.disk.store, log=stored: log.append(file) or save(*file)
        request(cluster.node("alpha"), COPY)
        is_interrupted = cluster.wait(lambda log=stored, count=writes: len(log) >= count, SETTLING)
        reboot(cluster, "alpha", "beta")
        if has_primary:
            order(cluster, Operation.LOCK, primary)
        order(cluster, Operation.UNLOCK, replica)
        assert not cluster.wait(lambda cluster=cluster: promoted(cluster), SETTLING)
        if not is_interrupted:
            break
    assert 4 < writes < 99


@pytest.mark.tier("all")
def test_operator_chooses_after_an_unclear_edit_and_after_each_rollback():
    cluster, _, replica = started()
    for name, port in (("pg", 2), ("db", 1), ("pg", 2)):
        assert f"unclear whose data {name} has" in edit(cluster, service(name, f"pgsql port={port}"))
        assert_operator_chooses(cluster, name, replica)


def test_operator_chooses_after_the_service_has_run_without_replicas():
    cluster, primary, _ = started()
    edit(cluster, DB.replace(" standby = all\n", ""))
    order(cluster, Operation.LOCK, "db")
    assert "unclear whose data db has" in edit(cluster, DB)
    order(cluster, Operation.UNLOCK, "db")
    assert_operator_chooses(cluster, "db", primary)


def test_primary_that_is_given_other_data_is_not_current_for_it():
    cluster, primary, replica = started()
    other = service("other", "pgsql port=2")
    leave_only_a_stale_replica(cluster, primary, replica)
    edit(cluster, DB + other)
    assert promoted(cluster) == [replica]
    edit(cluster, service("other"))
    assert_waits_for(cluster, primary)


def test_replica_that_misses_a_rename_deferred_by_maintenance_is_stale():
    cluster, primary, replica = started()
    order(cluster, Operation.MAINTENANCE_ON, primary)
    edit(cluster, WEB)
    assert promoted(cluster) == [primary]
    order(cluster, Operation.MAINTENANCE_OFF, primary)
    order(cluster, Operation.LOCK, primary)
    edit(cluster, PG)
    assert cluster.running("pg", "pgsql") == [replica]
    assert_waits_for(cluster, primary)


@pytest.mark.tier("all")
def test_node_that_returns_with_the_old_name_and_record_is_not_promoted():
    cluster, primary, replica = started(3)
    cluster.node(replica).power_off()
    cluster.pass_time(3 * SETTLING)
    edit(cluster, PG, primary)
    assert promoted(cluster) == [primary]
    assert cluster.order(Operation.LOCK, primary, at=primary) == "OK"
    cluster.pass_time(1)
    reboot(cluster, *NAMES[:3])
    assert_waits_for(cluster, primary)


@pytest.mark.tier("all")
@pytest.mark.parametrize("lost", [("alpha",), ("beta",), ("alpha", "beta")])
def test_power_loss_after_each_write_of_a_rename(lost):
    for writes in range(1, 100):
        cluster, primary, replica = started()
        leave_only_a_stale_replica(cluster, primary, replica)
        stored = []
        for node in cluster.nodes.values():
            node.disk.store = lambda *file, save=node.disk.store, log=stored: log.append(file) or save(*file)
        request(cluster.node("alpha"), PG)
        is_interrupted = cluster.wait(lambda log=stored, count=writes: len(log) >= count, SETTLING)
        reboot(cluster, *lost)
        assert promoted(cluster) == []
        assert edit(cluster, DB) == ""
        assert_waits_for(cluster, primary)
        if not is_interrupted:
            break
    assert 4 < writes < 99


def without_descriptions():
    """Make the nodes store their records as release 1.6.0 did."""
    return patch.object(data_updates, "assign_records", lambda table, time: None)


@pytest.mark.tier("all")
def test_rename_is_refused_while_an_absent_node_has_an_undescribed_record():
    with without_descriptions():
        cluster, _, _ = started(3)
    cluster.node("beta").power_off()
    cluster.pass_time(3 * SETTLING)
    outcome, answers = apply(cluster, PG), []
    assert outcome.result is Result.REFUSED
    assert "beta may still have a replica record from before" in outcome.nodes[0].errors[0]
    cluster.conf(PG)
    cluster.node("alpha").executive.services[Reload.id].request(answers.append)
    cluster.node("alpha").carry_out()
    assert cluster.wait(lambda: answers, 10)
    assert answers != [CsError.OK]
    cluster.conf(DB)
    reboot(cluster, "beta")
    assert edit(cluster, PG) == ""
    assert promoted(cluster)


def test_rename_by_a_restart_with_undescribed_records_is_unclear():
    with without_descriptions():
        cluster, primary, replica = started()
        leave_only_a_stale_replica(cluster, primary, replica)
    for node in cluster.nodes.values():
        write(node, PG)
    reboot(cluster, "alpha", "beta")
    assert_operator_chooses(cluster, "pg", replica)


@pytest.mark.tier("all")
def test_downgrade_after_a_rename_demotes_no_primary():
    cluster, _, _ = started(3)
    edit(cluster, PG)
    begin = len(cluster.history.records)
    for is_previous in (True, False):
        cluster.node("gamma").is_previous_release = is_previous
        reboot(cluster, "gamma")
        table = cluster.engine().table
        record = table.replica_record(table.cluster.groups[0])
        assert ([NAMES[record.primary - 1]], record.current) == (promoted(cluster), {1, 2})
    assert events(cluster, begin) == []


def test_leftover_of_another_service_makes_no_replica_stale():
    cluster, primary, replica = started(text=DB + WEB.replace("run", "copies = all\n run"))
    order(cluster, Operation.LOCK, "db")
    order(cluster, Operation.MAINTENANCE_ON, primary)
    edit(cluster, DB)
    order(cluster, Operation.MAINTENANCE_OFF, primary)
    order(cluster, Operation.LOCK, primary)
    order(cluster, Operation.UNLOCK, "db")
    assert cluster.wait(lambda: promoted(cluster) == [replica], 10)


def test_leftover_primary_counts_when_a_stopped_service_is_given_its_data():
    cluster, primary, _ = started()
    edit(cluster, DB + service("other", "pgsql port=2"))
    order(cluster, Operation.LOCK, "other")
    order(cluster, Operation.MAINTENANCE_ON, primary)
    edit(cluster, service("other"))
    table = cluster.engine().table
    assert table.replica_record(table.cluster.groups[0]).current == {NAMES.index(primary) + 1}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("in_one_edit", [False, True])
def test_unreplicated_service_with_a_former_name_has_its_own_attributes(in_one_edit):
    cluster, _, _ = started()
    keys = [AttributeKey(1, f"{name}.pgsql-data-status", persistent=True) for name in ("db", "pg")]
    both = PG + service("db", "pgsql port=2").replace(" standby = all\n", "")

    def write_as_db(value):
        time = cluster.engine().context.wall_time
        for name in NAMES[:2]:
            cluster.engine(name).table.attributes.put(keys[0], value, time)

    write_as_db("old")
    for text in [both] if in_one_edit else [PG, both]:
        edit(cluster, text)
    assert promoted(cluster)
    assert list(map(cluster.engine().table.attributes.value, keys)) == [None, "old"]
    write_as_db("new")
    edit(cluster, both + WEB)
    assert list(map(cluster.engine().table.attributes.value, keys)) == ["new", "old"]


@pytest.mark.parametrize("previous", ["beta", None])
def test_findings_keep_their_positions(previous):
    cluster, _, _ = started(3, previous=previous)
    error = Finding("amf.conf", 2, "run: no such program", is_missing=True)
    definitions = cluster.node("alpha").executive.services[Definitions.id]
    definitions.review = lambda result: ConfigResult((error,), None)
    assert apply(cluster, DB).nodes[0].errors == (error,)
