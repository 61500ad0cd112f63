"""How the commands show services, and their detection of completed administrative commands."""

import json
from contextlib import nullcontext
from dataclasses import replace
from unittest.mock import MagicMock

import pytest

from aisexec_tools.aisctl.main import main
from aisexec_tools.common.amf.admin_commands import is_done
from aisexec_tools.common.amf.status import ago, service_rows
from aisexec_tools.common.health import ClusterHealth, Health, NodeHealth, NodeState, ServiceHealth
from libais.amf_admin import Admin, Entity, HaState, Operation, Operational, Presence, RefusedError, Row
from libais.errors import LibraryError

pytestmark = pytest.mark.tier("test")

ON, OFF = Operational.ENABLED, Operational.DISABLED
NOW = 1_000_000


def node(number, name, state=ON, note="", admin=Admin.UNLOCKED):
    return Row(Entity.NODE, name, name, nodeid=number, operational=state, note=note, admin=admin)


def service(name, admin=Admin.UNLOCKED):
    return Row(Entity.INSTANCE, f"si={name}", name, f"sg={name}", admin=admin)


def place(name, number, role=HaState.ACTIVE, done=True, since=10, note=""):
    when = (NOW - since) * 10**9
    return Row(
        Entity.ASSIGNMENT, f"si={name}", name, f"su={number},sg={name}", note,
        nodeid=number, role=role, confirmed=done, since=when,
    )  # fmt: skip


def unit(name, number, state=ON, presence=Presence.INSTANTIATED, since=10, note=""):
    when = (NOW - since) * 10**9
    return Row(
        Entity.UNIT, f"su={number},sg={name}", f"n{number}", f"sg={name}", note,
        nodeid=number, operational=state, presence=presence, since=when, admin=Admin.UNLOCKED,
    )  # fmt: skip


CLUSTER = Row(Entity.CLUSTER, "cluster", "cluster", operational=ON, admin=Admin.UNLOCKED)
NODES = [CLUSTER, node(1, "alpha"), node(2, "beta")]
WEB = [*NODES, service("web"), place("web", 1, since=273_600), place("web", 2, HaState.STANDBY)]
MEMBERS = (NodeHealth("alpha", 1, NodeState.ONLINE), NodeHealth("beta", 2, NodeState.ONLINE))


def connect_to(monkeypatch, rows, health):
    """Let the commands reach a mock of the daemon, and return it."""
    amf = MagicMock(**{"entities.return_value": rows, "health.return_value": health})
    for module in "libais.amf_admin", "aisexec_tools.common.amf.catch_up":
        monkeypatch.setattr(f"{module}.Handle", lambda **_: nullcontext(amf))
    return amf


def test_escape_sequences_of_a_service_do_not_reach_the_terminal(monkeypatch, capsys):
    text = "\x1b]0;title\x07"
    rows = [*NODES, service("web"), unit("web", 1, OFF, note=text), place("web", 1, note=text)]
    health = ClusterHealth("demo", "alpha", True, MEMBERS, (ServiceHealth("web", Health.FAILED, text),))
    amf = connect_to(monkeypatch, rows, health)
    amf.why.return_value = text
    amf.what_if.return_value = [place("web", 1, note=text)]
    amf.order.side_effect = RefusedError(text)
    queries = "status", "service why web", "service show web", "node what-if alpha"
    for words in (*queries, "service stop web --no-wait"):
        main(words.split())
        printed = "".join(capsys.readouterr())
        assert "\\x1b]0;title\\x07" in printed, words
        assert "\x1b" not in printed, words


def model(**states):
    services = tuple(ServiceHealth(name, state, "The reason.") for name, state in states.items())
    return ClusterHealth("demo", "alpha", True, MEMBERS, services)


def test_status_table_lists_unhealthy_services_first():
    failed = unit("db", 2, OFF, note="program does not start", since=2)
    step = Row(
        Entity.COMPONENT, "c", "postgresql", "su=1,sg=db",
        nodeid=1, presence=Presence.INSTANTIATING, since=(NOW - 8) * 10**9,
    )  # fmt: skip
    rows = [*WEB, service("db"), place("db", 1, done=False), step, failed, service("old", Admin.LOCKED)]
    health = model(web=Health.HEALTHY, db=Health.FAILED, old=Health.STOPPED)
    assert list(service_rows(rows, NOW, health)) == [
        ("db", "alpha", "starting", "10 s", "starting postgresql for 8 s"),
        ("", "beta", "failed", "2 s", "program does not start"),
        ("web", "alpha", "active", "3 d 4 h", ""),
        ("", "beta", "standby", "10 s", ""),
        ("old", "", "locked", "", ""),
    ]


def test_without_quorum_the_state_on_other_nodes_is_unknown(monkeypatch, capsys):
    rows = [CLUSTER._replace(operational=OFF), NODES[1], node(2, "beta", OFF, "not there"), service("web")]
    nodes = (MEMBERS[0], NodeHealth("beta", 2, NodeState.UNKNOWN))
    health = replace(model(web=Health.UNKNOWN), quorate=False, nodes=nodes)
    connect_to(monkeypatch, rows, health)
    assert main(["status"]) == 3
    assert capsys.readouterr().out.startswith("demo: no quorum on this node; state on beta unknown (")
    assert list(service_rows(rows, NOW, health)) == [("web", "", "unknown", "", "")]


def test_status_without_services_says_so(monkeypatch, capsys):
    connect_to(monkeypatch, [CLUSTER], model())
    assert main(["status"]) == 0
    assert "No services are configured" in capsys.readouterr().out


@pytest.mark.parametrize(
    ("health", "status"),
    [(Health.HEALTHY, 0), (Health.STOPPED, 0), (Health.DEGRADED, 1), (Health.FAILED, 2), (Health.UNKNOWN, 3)],
)
def test_exit_status_follows_from_the_health_model(health, status, monkeypatch, capsys):
    connect_to(monkeypatch, WEB, model(web=health))
    assert main(["status", "--json"]) == status
    assert json.loads(capsys.readouterr().out)["services"][0]["state"] == health.value


@pytest.mark.parametrize(
    ("seconds", "text"),
    [(0, "0 s"), (-3, "0 s"), (61, "1 min 1 s"), (3600, "1 h"), (90_000, "1 d 1 h"), (86_460, "1 d")],
)
def test_durations_show_the_two_largest_units(seconds, text):
    assert ago(seconds) == text


def test_status_of_one_service_ignores_the_others(monkeypatch, capsys):
    rows = [*WEB, service("db"), place("db", 1), unit("web", 1), unit("db", 1)]
    connect_to(monkeypatch, rows, model(web=Health.HEALTHY, db=Health.FAILED))
    for name, status in (("web", 0), ("db", 2)):
        assert main(["status", name, "--json"]) == status
        assert [one["name"] for one in json.loads(capsys.readouterr().out)["services"]] == [name]
    assert main(["status", "wbe"]) != 0
    assert "there is no service 'wbe'" in capsys.readouterr().err


MOVED = [*NODES, service("web"), place("web", 2), place("web", 1, HaState.STANDBY)]
COMING = [*NODES, service("web"), place("web", 2, done=False)]


@pytest.mark.parametrize(
    ("operation", "now", "node", "done"),
    [
        (Operation.SI_SWAP, WEB, "", False),
        (Operation.SI_SWAP, COMING, "", False),
        (Operation.SI_SWAP, MOVED, "", True),
        (Operation.SI_SWAP, MOVED, "beta", True),
        (Operation.SI_SWAP, MOVED, "alpha", False),
        (Operation.LOCK, WEB, "", False),
        (Operation.LOCK, [*NODES, service("web", Admin.LOCKED)], "", True),
        (
            Operation.LOCK,
            [*NODES, service("web", Admin.LOCKED), place("web", 1, HaState.NONE, False)],
            "",
            False,
        ),
        (Operation.RESTART, [*WEB, unit("web", 1, since=10)], "", False),
        (Operation.RESTART, [*WEB, unit("web", 1, Presence.RESTARTING, since=0)], "", True),
        (Operation.REPAIRED, [*WEB, unit("web", 2, OFF)], "", False),
        (Operation.REPAIRED, [*WEB, unit("web", 2)], "", True),
    ],
)
def test_command_is_done_when_the_rows_show_its_result(operation, now, node, done):
    assert is_done(operation, [*WEB, unit("web", 1, since=10)], now, "web", node) is done


def test_a_unit_is_named_by_its_service_and_node():
    before = [*WEB, unit("web", 1), unit("web", 2), unit("db", 1, since=1)]
    after = [*WEB, unit("web", 1, since=0), unit("web", 2), unit("db", 1, since=1)]
    assert not is_done(Operation.RESTART, before, before, "web/n1", "")
    assert is_done(Operation.RESTART, before, after, "web/n1", "")


def test_restart_of_a_stopped_unit_is_done_immediately():
    rows = [*WEB, unit("web", 1), unit("web", 2, presence=Presence.UNINSTANTIATED)]
    assert is_done(Operation.RESTART, rows, rows, "beta", "")
    assert not is_done(Operation.RESTART, rows, rows, "alpha", "")


def test_unknown_command_exits_with_64():
    assert main(["service", "mvoe", "web"]) == 64


@pytest.mark.parametrize("address", ["127.0.0.1", "192.0.2.1"], ids=["on a node", "elsewhere"])
def test_check_validates_a_file_against_the_nodelist(tmp_path, monkeypatch, capsys, address):
    main_file = tmp_path / "corosync.conf"
    main_file.write_text(
        "totem {\n version: 2\n transport: udpu\n}\n"
        f"system {{\n state_dir: {tmp_path}\n}}\n"
        f"nodelist {{\n node {{\n  ring0_addr: {address}\n  nodeid: 1\n  name: alpha\n }}\n}}\n"
    )
    monkeypatch.setattr("aisexec_tools.aisctl.config.Files", MagicMock(side_effect=LibraryError("no daemon")))
    monkeypatch.setenv("COROSYNC_MAIN_CONFIG_FILE", str(main_file))
    new = tmp_path / "new"
    check = ["config", "check", "--local", "--allow-missing", str(new)]
    new.write_text("service web {\n run = true\n nodes = alfa\n}\n")
    assert main(check) == 1
    assert f"{new}:3: there is no node 'alfa'" in capsys.readouterr().err
    new.write_text("service web {\n run = true\n nodes = alpha\n}\n")
    assert main(check) == 0
    assert capsys.readouterr().out.startswith("Valid on this node.")
    assert main(["config", "check", "--local", str(new)]) == (0 if address == "127.0.0.1" else 1)
    main_file.unlink()
    assert main(check) == 1


def test_status_shows_the_warnings(monkeypatch, capsys):
    health = replace(model(), warnings=("amf.conf on beta differs",))
    connect_to(monkeypatch, [CLUSTER], health)
    main(["status"])
    assert capsys.readouterr().out.splitlines()[1] == "Warning: amf.conf on beta differs"
    main(["status", "--json"])
    assert json.loads(capsys.readouterr().out)["warnings"] == ["amf.conf on beta differs"]
