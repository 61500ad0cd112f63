"""Tests the Pacemaker-compatible commands with the command lines that resource-agents uses."""

from __future__ import annotations

import re

import pytest

from aisexec_ipc.layouts.amf import Entity, HaState, Operational, Row, Scope
from libais.errors import LibraryError
from libais.ocf import command


class FakeExecutive:
    """An in-memory replacement for the connection to the daemon."""

    values: dict[tuple[str, str, Scope], str]

    def __enter__(self):
        return self

    def __exit__(self, *problem):
        pass

    def read(self, name, node, scope):
        return self.values.get((name, node, scope))

    def write(self, name, value, node, scope):
        self.values[name, node, scope] = value

    def remove(self, name, node, scope):
        self.values.pop((name, node, scope), None)

    def rows(self):
        return [
            Row(Entity.CLUSTER, "cluster", "cluster", operational=Operational.ENABLED),
            Row(Entity.NODE, "1", "alpha", nodeid=1),
            Row(Entity.NODE, "2", "beta", nodeid=2, note="not there"),
            Row(Entity.ASSIGNMENT, "safSi=db", "db", nodeid=1, role=HaState.ACTIVE, confirmed=1),
        ]


def run(line):
    name, *words = line.split()
    return command.main(name, words)


@pytest.fixture(autouse=True)
def kept(monkeypatch):
    FakeExecutive.values = {}
    monkeypatch.setattr(command, "Executive", FakeExecutive)
    monkeypatch.setenv("OCF_RESOURCE_INSTANCE", "db.pgsql")
    monkeypatch.setenv("SA_AMF_COMPONENT_NAME", "safComp=pgsql,safSu=alpha,safSg=db,safApp=db")
    monkeypatch.setenv("OCF_RESKEY_CRM_meta_on_node", "alpha")
    return FakeExecutive.values


@pytest.mark.parametrize(
    ("line", "key"),
    [
        ("crm_attribute -p -v 1000", ("master-db.pgsql", "", Scope.NODE)),
        ("crm_attribute --promotion -v 1000", ("master-db.pgsql", "", Scope.NODE)),
        ("crm_attribute -p -N beta -v 1000", ("master-db.pgsql", "beta", Scope.NODE)),
        ("crm_master -Q -l reboot -v 1000", ("master-db.pgsql", "", Scope.NODE)),
        ("crm_attribute -l reboot -N beta -n master-x -v 1000", ("master-x", "beta", Scope.NODE)),
        ("crm_attribute -l forever -N beta -n x-status -v 1000", ("x-status", "beta", Scope.NODE_PERMANENT)),
        ("crm_attribute --type crm_config --name X_INFO -s redis -v 1000", ("X_INFO", "", Scope.CLUSTER)),
        ("attrd_updater -p -n db-gtid -U 1000", ("db-gtid", "", Scope.NODE)),
        ("attrd_updater -n db-gtid -N beta -U 1000", ("db-gtid", "beta", Scope.NODE)),
    ],
)
def test_attribute_writes_use_the_right_name_node_and_scope(kept, line, key):
    assert run(line) == 0
    assert kept == {key: "1000"}


def test_attribute_queries_print_pacemakers_format(kept, capsys):
    kept["db-gtid", "beta", Scope.NODE] = "0-1-7"
    kept["x", "beta", Scope.NODE_PERMANENT] = "LATEST"
    assert run("attrd_updater -p -N beta -n db-gtid -Q") == 0
    assert run("crm_attribute -l forever -N beta -n x -G -q") == 0
    assert run("crm_attribute -N beta -l forever --query --name x") == 0
    assert capsys.readouterr().out.splitlines() == [
        'name="db-gtid" host="beta" value="0-1-7"', "LATEST", "scope=nodes  name=x value=LATEST"
    ]  # fmt: skip
    assert run("crm_attribute -p -G -q") != 0
    assert run("crm_attribute -p -D") == 0


@pytest.mark.parametrize(
    ("kind", "node", "role", "is_confirmed", "is_shown"),
    [
        ("post", "alpha", HaState.ACTIVE, False, True),
        ("post", "alpha", HaState.QUIESCED, False, True),
        ("post", "alpha", HaState.QUIESCED, True, False),
        ("post", "beta", HaState.ACTIVE, False, False),
        ("pre", "alpha", HaState.ACTIVE, False, False),
    ],
)
def test_notified_agent_sees_the_primary_before_its_later_steps_run(
    monkeypatch, kind, node, role, is_confirmed, is_shown
):
    for name, value in (("type", kind), ("operation", "promote"), ("promote_uname", node)):
        monkeypatch.setenv(command.NOTIFY + name, value)
    rows = [
        Row(Entity.NODE, "1", "alpha", nodeid=1),
        Row(Entity.ASSIGNMENT, "safSi=db", "db", nodeid=1, role=role, confirmed=is_confirmed),
    ]
    assert ('role="Promoted"' in "".join(command.resource_elements(rows))) is is_shown


def test_membership_and_promotion_are_reported(capsys):
    assert command.main("crm_mon", ["-1", "--output-as=xml"]) == 0
    shown = capsys.readouterr().out
    assert '<node name="alpha" id="1" online="true"' in shown
    assert '<node name="beta" id="2" online="false"' in shown
    assert re.search('<resource id="db.pgsql" .* role="(Promoted|Master)"', shown)  # as pgsql does
    for words, answer in (("-n", "alpha"), ("-p", "alpha"), ("-q", "1"), ("-i", "1")):
        assert command.main("crm_node", [words]) == 0
        assert capsys.readouterr().out.strip() == answer


@pytest.mark.parametrize(
    ("agent", "action", "score", "chosen", "is_written"),
    [
        ("pgsql", "monitor", "1000", ("db", 2), False),
        ("pgsql", "monitor", "1000", ("db", 1), True),
        ("pgsql", "monitor", "1000", ("web", 2), True),
        ("pgsql", "monitor", "-INFINITY", ("db", 2), True),
        ("pgsql", "promote", "1000", ("db", 2), True),
        ("copy", "monitor", "1000", ("db", 2), False),
        ("redis", "monitor", "1000", ("db", 2), True),
    ],
)
def test_late_election_of_pgsql_is_ignored(monkeypatch, kept, agent, action, score, chosen, is_written):
    service, nodeid = chosen
    assignment = Row(Entity.ASSIGNMENT, f"safSi={service}", service, nodeid=nodeid, role=HaState.ACTIVE)
    rows = [*FakeExecutive().rows()[:-1], assignment]
    monkeypatch.setattr(FakeExecutive, "rows", lambda _: rows)
    monkeypatch.setenv("OCF_RESOURCE_TYPE", agent)
    if agent == "copy":
        monkeypatch.setenv("OCF_RESKEY_rep_mode", "sync")
    monkeypatch.setenv(command.ACTION, action)
    assert run(f"crm_attribute -p -v {score}") == 0
    assert bool(kept) == is_written


def test_virtual_domain_reports_its_utilization_without_warnings(kept, capsys):
    assert run("crm_resource -Q -r db.pgsql -z -g cpu") == command.NO_SUCH
    assert run("crm_resource -r db.pgsql -z -p cpu -v 2") == 0
    assert run("crm_resource --resource=db.pgsql --utilization --delete-parameter=cpu") == 0
    assert capsys.readouterr() == ("", "")
    assert run("crm_resource -r db.pgsql -p port -v 2") == command.USAGE


def test_paf_reads_its_meta_attributes_and_persistent_scores(kept, monkeypatch, capsys):
    monkeypatch.setenv("OCF_RESKEY_CRM_meta_master_max", "1")
    assert run("crm_resource --resource db.pgsql --meta --get-parameter master-max") == 0
    assert run("crm_resource --resource db.pgsql --get-parameter master-max") == command.NO_SUCH
    assert run("crm_resource --resource other --meta --get-parameter master-max") == command.USAGE
    assert run("crm_master --lifetime forever --node beta --quiet --update 990") == 0
    assert run("crm_master --lifetime forever --quiet --get-value --node beta") == 0
    assert kept == {("master-db.pgsql", "beta", Scope.NODE_PERMANENT): "990"}
    assert capsys.readouterr().out == "1\n990\n"


def test_drbd_locates_its_primary(monkeypatch, capsys):
    monkeypatch.setenv("OCF_RESKEY_CRM_meta_promotable", "true")
    assert run("crm_resource --resource db.pgsql --locate") == 0
    assert capsys.readouterr().out == "resource db.pgsql is running on: alpha Master\n"


def test_cibadmin_answers_only_the_queries_of_rabbitmq(kept, capsys):
    query = "cibadmin -Q --xpath //node_state[@crmd='online']//nvpair[@name='rmq']"
    assert run(query) == command.NO_SUCH
    kept["rmq", "alpha", Scope.NODE] = kept["rmq", "beta", Scope.NODE] = "rabbit@host"
    assert run(query) == run(query.replace("[@crmd='online']", "")) == 0
    assert capsys.readouterr().out == '<nvpair id="status-1-rmq" name="rmq" value="rabbit@host"/>\n' * 2
    assert run("cibadmin -Ql") == command.USAGE


def test_stop_action_succeeds_without_a_daemon(monkeypatch, capsys):
    def refuse():
        raise LibraryError("amf_initialize")

    monkeypatch.setattr(command, "Executive", refuse)
    assert command.main("crm_attribute", ["-p", "-D"]) != 0
    monkeypatch.setenv("OCF_RESKEY_CRM_meta_name", "stop")
    assert command.main("crm_attribute", ["-p", "-D"]) == 0
    assert command.main("crm_mon", ["-1X"]) == 0


def test_unsupported_option_is_a_usage_error(capsys):
    assert command.main("crm_resource", ["--move", "-r", "db"]) == command.USAGE
    assert "--move" in capsys.readouterr().err
