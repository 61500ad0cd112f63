"""aisctl without a daemon: its help, manual page, completion, confirmation and status text."""

import io
import json
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

import click
import pytest

from aisexec_ipc.status.health import ClusterHealth, Health, NodeHealth, NodeState, ServiceHealth
from aisexec_tools.aisctl import entities, manual, output, status
from aisexec_tools.aisctl.main import COMMANDS, main
from aisexec_tools.common.health import HealthUnavailable
from libais.amf_admin import Entity, Row
from tests.harness.pages import PAGES, ROOT
from tests.harness.released import OLD_BACKUP

pytestmark = pytest.mark.tier("test")

CONTEXTS = {context.command_path.removeprefix("aisctl "): context for context in manual.commands()}
PROSE = ("and", "has", "with")
"""Words that follow `aisctl` in ordinary sentences."""
NODES = (NodeHealth("alpha", 1, NodeState.ONLINE), NodeHealth("beta", 2, NodeState.LOST, "It is silent."))


def options_of(words):
    return {
        name for one in CONTEXTS[words].command.params if isinstance(one, click.Option) for name in one.opts
    }


@pytest.mark.parametrize("words", CONTEXTS)
def test_every_command_has_help_json_and_a_section_in_the_manual_page(words, capsys):
    assert main([*words.split(), "--help"]) == 0
    assert "--json" in capsys.readouterr().out
    page = (ROOT / "docs/man/aisctl.8").read_text().replace("\\-", "-")
    section = re.search(rf'^\.SS "aisctl {words}[ "].*?^\.S[SH] ', page, re.M | re.S)
    assert section, "run: python -m aisexec_tools.aisctl.manual docs/man/aisctl.8"
    assert {name for name in options_of(words) - {"--json"} if name not in section[0]} == set()


def test_commands_that_can_lose_data_take_yes():
    risky = {
        words for words, one in CONTEXTS.items() if re.search(r"(can lose|loses) data", one.command.help)
    }
    assert {"node fence", "node confirm-off", "service promote", "queue purge", "state go-on"} <= risky
    assert {words for words in risky - {"status"} if "--yes" not in options_of(words)} == set()


def texts():
    sources = (path for top in ("aisexec", "ipc", "libais", "tools") for path in (ROOT / top).rglob("*.py"))
    return [(path, path.read_text()) for path in (*PAGES, *sources, *(ROOT / "etc/monitoring").iterdir())]


def test_advice_names_only_commands_that_exist():
    groups = {words for words, (place, _) in COMMANDS.items() if not place}
    wrong = []
    for path, text in texts():
        for first, second in re.findall(
            r"(?:`|: |\$ |^    |[Rr]un )aisctl ([a-z][\w-]*)(?: ([a-z][\w-]*))?", text, re.M
        ):
            if (f"{first} {second}" if second and first in groups else first) not in {*COMMANDS, *PROSE}:
                wrong.append((path.name, first, second))
    assert not wrong


def test_status_imports_neither_the_configuration_nor_rich():
    code = "import sys, aisexec_tools.aisctl.main, aisexec_tools.aisctl.status; print(*sys.modules)"
    loaded = subprocess.run(
        [sys.executable, "-c", code], cwd=ROOT, capture_output=True, text=True, check=True
    )
    assert not re.findall(r"\b(?:rich|gevent|aisexec\.(?:config|services|sim))\b", loaded.stdout)


@pytest.mark.parametrize("module", ["lock", "kv"])
def test_commands_of_scripts_import_neither_failover_nor_asyncio(module):
    code = f"import sys, aisexec_tools.aisctl.main, aisexec_tools.aisctl.{module}; print(*sys.modules)"
    loaded = subprocess.check_output([sys.executable, "-c", code], cwd=ROOT, text=True)
    assert not re.findall(r"\b(?:asyncio|libais\.amf_admin|libais\.ckpt)\b", loaded)


@pytest.mark.parametrize("count", [0, 1, 3])
def test_long_list_has_the_json_of_any_other_result(count):
    rows = [{"key": "},\n      {é", "lease": None, "version": number} for number in range(count)]
    expected = json.dumps({"total": count, "entries": rows}, indent=2)
    assert output.json_with_rows({"total": count}, "entries", rows) == expected


def show(monkeypatch, *services):
    health = ClusterHealth("demo", "alpha", True, NODES, services)
    monkeypatch.setattr(status, "read_health", lambda: health)


def test_status_puts_problems_first_and_marks_advice_that_loses_data(monkeypatch, capsys):
    web = ServiceHealth("web", Health.HEALTHY, "It runs.", active=("alpha",), standby=("gamma",))
    show(monkeypatch, web, ServiceHealth("db", Health.FAILED, "It is stale.", "Promote it.", True))
    assert main(["status"]) == 2
    assert capsys.readouterr().out.splitlines() == [
        "demo: db: failed; beta: lost (1 of 2 nodes, seen from alpha)",
        "",
        "SERVICE  STATE    ACTIVE  STANDBY  SINCE",
        "db       failed   -       -",
        "    It is stale.",
        "    Next step (can lose data): Promote it.",
        "web      healthy  alpha   gamma",
        "",
        "NODE   STATE   ID",
        "alpha  online  1",
        "beta   lost    2",
        "    It is silent.",
    ]
    assert main(["--json", "status"]) == 2
    assert [one["name"] for one in json.loads(capsys.readouterr().out)["services"]] == ["web", "db"]


def test_status_of_one_service_leaves_out_the_others(monkeypatch, capsys):
    services = ServiceHealth("web", Health.HEALTHY), ServiceHealth("db", Health.FAILED)
    monkeypatch.setattr(status, "read_health", lambda: ClusterHealth("a", "alpha", True, NODES[:1], services))
    assert main(["status", "web"]) == 0
    assert "db" not in capsys.readouterr().out
    assert main(["status", "db"]) == 2
    assert main(["status", "dbb"]) == main(["status", "dbb", "--watch"]) == 1
    assert "there is no service 'dbb'" in capsys.readouterr().err


@pytest.mark.parametrize("is_terminal", [False, True])
def test_names_and_notes_stay_text(monkeypatch, capsys, is_terminal):
    show(
        monkeypatch,
        ServiceHealth("[bold]a:smile:", Health.FAILED, "x\x1b]0;title\x07\x9b2J\nweb healthy\udcff"),
    )
    monkeypatch.setattr(sys.stdout, "isatty", lambda: is_terminal)
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.delenv("NO_COLOR", raising=False)
    main(["status"])
    shown = capsys.readouterr().out
    assert "[bold]a:smile:  failed" in shown
    assert r"x\x1b]0;title\x07\x9b2J\nweb healthy\udcff" in shown
    assert ("\x1b[1;31m" in shown) is is_terminal


def test_watch_prints_changes_and_survives_the_daemon(monkeypatch, capsys):
    health = ClusterHealth("demo", "alpha", True, NODES)
    readings = iter([health, health, HealthUnavailable("it is down"), health, KeyboardInterrupt()])

    def read():
        if isinstance(reading := next(readings), BaseException):
            raise reading
        return reading

    monkeypatch.setattr(status, "read_health", read)
    monkeypatch.setattr(status, "REFRESH", 0)
    assert main(["status", "--watch", "--json"]) == output.INTERRUPTED
    lines = map(json.loads, capsys.readouterr().out.splitlines())
    assert [one.get("state") or one["error"] for one in lines] == [
        "degraded", "The state is unknown: it is down", "degraded",
    ]  # fmt: skip


@pytest.mark.parametrize(
    ("typed", "flags", "expected"),
    [
        (None, [], output.USAGE),
        ("\n", [], 1),
        ("", [], 1),
        ("no\n", [], 1),
        (" Y\n", [], 0),
        (None, ["--yes"], 0),
    ],
)
def test_confirmation(monkeypatch, tmp_path, typed, flags, expected):
    from aisexec_tools.common import stored

    restored = []
    monkeypatch.setattr(stored, "restore", lambda path, confirm: confirm([]) or restored.append(path) or [])
    keyboard = io.StringIO("y\n" if typed is None else typed)
    monkeypatch.setattr(keyboard, "isatty", lambda: typed is not None)
    monkeypatch.setattr(sys, "stdin", keyboard)
    assert main(["state", "restore", str(OLD_BACKUP), *flags]) == expected
    assert bool(restored) is (expected == 0)


@pytest.mark.parametrize(
    ("words", "expected", "text"),
    [
        ("servce list", output.USAGE, "No such command"),
        ("service promote db beta --yes", output.USAGE, "needs --accept-data-loss"),
        ("service move web --timeout nan", output.USAGE, "not a number"),
        ("config import /nowhere/cib.xml", 1, "/nowhere/cib.xml: No such file"),
        ("state list --file /nowhere/backup", 1, "Cannot read /nowhere/backup"),
        ("report /nowhere/report.tar.gz", 1, "cannot write /nowhere/report.tar.gz"),
        ("rehearse -c /nowhere/corosync.conf", 2, "can't read file"),
    ],
)
def test_errors_are_json_too(words, expected, text, capsys):
    assert main([*words.split(), "--json"]) == expected
    printed = capsys.readouterr()
    assert json.loads(printed.out)["exit_status"] == expected
    assert text in printed.err


def test_backups_and_imports_as_json(tmp_path, capsys):
    assert main(["state", "list", "--file", str(OLD_BACKUP), "--json"]) == 0
    assert "one" in [item["name"] for item in json.loads(capsys.readouterr().out)["items"]]
    assert main(["state", "show", "one", "--file", str(OLD_BACKUP), "--json"]) == 0
    assert "a" in [part["name"] for part in json.loads(capsys.readouterr().out)["parts"]]
    (tmp_path / "crm").write_text("primitive ip ocf:heartbeat:IPaddr2 params ip=192.0.2.10 cidr_netmask=24\n")
    assert main(["config", "import", str(tmp_path / "crm"), "--json"]) == 0
    assert "address = 192.0.2.10/24" in json.loads(capsys.readouterr().out)["amf_conf"]


def test_a_service_name_never_means_a_node():
    rows = [
        Row(Entity.NODE, "alpha", "alpha", nodeid=1),
        Row(Entity.NODE, "db", "db", nodeid=2),
        Row(Entity.INSTANCE, "safSi=db,safApp=db", "db", "safSg=db,safApp=db"),
        Row(Entity.UNIT, "safSu=alpha,safSg=db,safApp=db", "alpha", "safSg=db,safApp=db", nodeid=1),
        *(
            Row(Entity.INSTANCE, f"safSi=dns-{n},safApp=dns", f"dns-{n}", "safSg=dns,safApp=dns")
            for n in (1, 2)
        ),
    ]
    assert entities.find_targets(rows, "db") == rows[2:3]
    assert entities.find_targets(rows, "db/alpha") == rows[3:4]
    assert entities.find_targets(rows, "dns") == rows[4:]
    for name, text in (
        ("alpha", "no service 'alpha'"),
        ("dbb", "did you mean db?"),
        ("db/x", "only on alpha"),
    ):
        with pytest.raises(output.CommandError, match=re.escape(text)):
            entities.find_targets(rows, name)


SCRIPTS = {
    "bash": 'source ./script; COMP_WORDS=(aisctl node un); COMP_CWORD=2;'
    ' _aisctl_completion aisctl; echo "$COMPREPLY"',
    # zsh completes only in its line editor, so the functions that offer the matches are replaced.
    "zsh": "compdef() { :; }; _describe() { print -l ${(P)3}; }; source ./script;"
    " words=(aisctl node un); CURRENT=3; _aisctl_completion",
    "fish": "source ./script; complete --do-complete 'aisctl node un'",
}


@pytest.mark.parametrize("shell", SCRIPTS)
def test_completion(shell, tmp_path, capsys):
    if shutil.which(shell) is None:
        pytest.skip(f"needs package: {shell}")
    assert main(["completion", shell]) == 0
    (tmp_path / "script").write_text(capsys.readouterr().out)
    path = f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}"
    environment = {"PATH": path, "HOME": str(tmp_path)}
    command = [shell, *["--no-config"] * (shell == "fish"), "-c", SCRIPTS[shell]]
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    assert done.stdout.startswith("unstandby"), done.stderr
