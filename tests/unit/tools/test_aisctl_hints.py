"""aisctl helps a user who has mistyped a command or finds nothing, and shows the configuration in force."""

import json
import subprocess
import sys
from contextlib import nullcontext
from pathlib import Path
from types import SimpleNamespace

import pytest

from aisexec.services.configuration.distribution.messages import File, InUse, State
from aisexec.version import VERSION
from aisexec_tools.aisctl import check_urls, config, lock, manual, output, queue
from aisexec_tools.aisctl.main import COMMANDS, main
from aisexec_tools.aisctl.suggestions import FOREIGN
from libais import errors
from tests.harness.pages import ROOT

pytestmark = pytest.mark.tier("test")

COROSYNC = "# hunter0\ntotem {\n    token: 3000\n}\namf {\n    fence: fence_ipmilan password=hunter1\n}\n"
AMF = "alert = https://pager.example.com/hunter2\nservice web {\nrun = /bin/web\nenvironment = A=hunter3\n}\n"


@pytest.mark.parametrize(
    ("typed", "meant"),
    [
        ("staus", "status"),
        ("--json Status", "status"),
        ("service restrat web", "service restart"),
        ("kv lease grnt", "kv lease grant"),
        ("maint", "maintenance"),
        ("restart web", "service restart"),
        ("lease grant", "kv lease"),
        ("ndoe list", "node"),
        ("service stpo web", "service stop"),
    ],
)
def test_mistyped_command_gets_a_suggestion(capsys, typed, meant):
    assert main(typed.split()) == output.USAGE
    assert f"Did you mean `aisctl {meant}`?\n" in capsys.readouterr().err


@pytest.mark.parametrize(
    "typed", ["node xyzzy", "failback", "export", "reload", "restore-all", "service reload", "node reboot"]
)
def test_unlike_word_gets_no_suggestion(capsys, typed):
    *group, word = typed.split()
    assert main(typed.split()) == output.USAGE
    command = " ".join(["aisctl", *group])
    assert capsys.readouterr().err == f"aisctl: No such command {word!r}.\nSee `{command} --help`.\n"


def test_failover_is_a_move(capsys):
    assert main(["failover"]) == output.USAGE
    assert "Use `aisctl service move SERVICE NODE`." in capsys.readouterr().err


@pytest.mark.tier("ci")
def test_each_command_of_ours_prints_its_version():
    installed = Path(sys.executable).parent
    pages = sorted((ROOT / "docs/man").glob("ais*.8"))
    assert len(pages) > 8
    for page in pages:
        text = subprocess.check_output([installed / page.stem, "--version"], text=True, timeout=60)
        assert text.startswith(page.stem)
        assert VERSION in text


def test_command_of_another_tool_is_refused_and_names_ours(capsys):
    assert (FOREIGN["node drain"], FOREIGN["kv get --prefix"]) == ("node standby NODE", "kv list PREFIX")
    options = {
        context.command_path: {name for one in context.command.params for name in one.opts}
        for context in manual.commands()
    }
    for typed, ours in FOREIGN.items():
        assert main([*typed.split(), "a"]) == output.USAGE
        assert f"Use `aisctl {ours}`.\n" in capsys.readouterr().err
        words = " ".join(word for word in ours.split() if word.islower() and word[0] != "-")
        words = words.removesuffix(" on").removesuffix(" off")
        assert words in COMMANDS
        named = {word for word in ours.split() if word[0] == "-"} - {"--help"}
        assert named <= options.get(f"aisctl {words}", set())


@pytest.mark.parametrize("is_terminal", [False, True])
@pytest.mark.parametrize(
    ("words", "text"),
    [
        ("lock", "There are no locks."),
        ("queue", "There are no queues."),
        ("queue show a", "The queue is empty."),
    ],
)
def test_empty_list_says_so_only_on_a_terminal(monkeypatch, capsys, words, text, is_terminal):
    empty = SimpleNamespace(taken=list, queues=list, groups=list, browse=lambda *_: [])
    for module in (lock, queue):
        monkeypatch.setattr(module, "_connect", lambda *_: nullcontext(empty))
    monkeypatch.setattr(lock, "_problems", tuple)
    monkeypatch.setattr(queue.queues, "holders", lambda *_: {})
    monkeypatch.setattr(sys.stdout, "isatty", lambda: is_terminal)
    assert main(words.split()) == output.OK
    assert capsys.readouterr() == (f"{text}\n" * is_terminal, "")


@pytest.fixture
def daemon(monkeypatch, tmp_path):
    """Return a function that installs the files, and has a daemon answer with them."""

    def start(amf=AMF, *, uses_amf_conf=True):
        files = (File("corosync.conf", COROSYNC), File("amf.conf", amf))
        for name, text in files:
            if text is not None:
                (tmp_path / name).write_text(text)
        state = State(str(tmp_path / "corosync.conf"), files, "", (), (1,), "")
        answers = SimpleNamespace(state=lambda: state, in_use=lambda: InUse(None, uses_amf_conf))
        for module in (config, check_urls):
            monkeypatch.setattr(module, "Files", lambda **_: nullcontext(answers))

    return start


def test_show_prints_the_loaded_files_without_secrets(daemon, tmp_path, capsys):
    daemon()
    (tmp_path / "amf.conf").write_text("service edited {\n}\n")
    assert main(["config", "show"]) == output.OK
    text, warning = capsys.readouterr()
    assert "    token: 3000\n" in text
    assert "    run = /bin/web\n" in text
    assert f"{tmp_path}/amf.conf has changed since the daemon loaded it" in warning
    assert main(["config", "show", "--json"]) == output.OK
    document = capsys.readouterr().out
    assert all(one["text"] in f"{text}\n" for one in json.loads(document)["files"])
    assert "hunter" not in text + document


@pytest.mark.parametrize(
    ("url", "shown"),
    [
        ("http://localhost/health", "http://localhost/health"),
        ("https://hunter1:hunter2@[::1]:8443/health?key=hunter3", "https://[::1]:8443/health"),
        ("'HTTPS://hunter1@localhost?hunter2'", "https://localhost/"),
        ("http://localhost/health;session=hunter1", "http://localhost/health"),
        ("tcp://localhost:5432", "tcp://localhost:5432"),
        ("http://hunter1:12/hunter2@localhost/", ""),
        ("http://hunter1:hunter2 hunter3@localhost/", ""),
        ("http://localhost/ hunter1", ""),
        ("curl https://example.com/hunter1", ""),
    ],
)
def test_url_of_a_check_is_shown_without_login_and_query(daemon, capsys, url, shown):
    daemon(
        f"node_check proxy {{\nrun = {url}\n}}\nnode_check other {{\nrun = tcp://other:1\n}}\n"
        "alert pager {\nrun = https://example.com/hunter4\ncheck = https://example.com/hunter5\n}\n"
        f"service web {{\nrun = https://example.com/hunter6\ncheck = {url}\nnode_checks = proxy\n}}\n"
    )
    assert main(["config", "show", "amf.conf"]) == output.OK
    text = capsys.readouterr().out
    assert "hunter" not in text
    assert text.count(f" = {shown}\n") == 2 * bool(shown)
    lines = [check.line for check in check_urls.check_urls("web")]
    assert lines == [f"Check: {shown}", f"Node check proxy: {shown}"] * bool(shown)


def test_checks_of_an_overruled_amf_conf_are_not_shown(daemon):
    daemon("service web {\nrun = /bin/web\ncheck = http://localhost/\n}\n", uses_amf_conf=False)
    assert check_urls.check_urls("web") == []


def test_show_without_amf_conf(daemon, capsys):
    daemon(None)
    assert main(["config", "show", "amf.conf"]) == output.OK
    assert capsys.readouterr() == ("# The daemon has loaded no amf.conf.\n", "")


def test_show_does_not_print_an_amf_conf_that_the_cluster_has_overruled(daemon, capsys):
    daemon(uses_amf_conf=False)
    assert main(["config", "show"]) == output.FAILED
    assert "amf.conf is not in force" in capsys.readouterr().err
    assert main(["config", "show", "corosync.conf"]) == output.OK


@pytest.mark.parametrize("name", ["corosync.conf", "amf.conf"])
def test_shown_text_cannot_be_applied(daemon, tmp_path, capsys, name):
    daemon()
    main(["config", "show", name])
    (tmp_path / "draft").write_text(capsys.readouterr().out)
    assert main(["config", "apply", "--yes", str(tmp_path / "draft")]) == output.FAILED
    assert "hides passwords and arguments" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("error", "status", "advice"),
    [
        (errors.LibraryError, output.UNAVAILABLE, "no configuration is in force"),
        (errors.AccessError, output.FORBIDDEN, "Run the command as root."),
    ],
)
def test_show_needs_the_daemon_and_root(monkeypatch, capsys, error, status, advice):
    def refuse(**_):
        raise error("files")

    monkeypatch.setattr(config, "Files", refuse)
    assert main(["config", "show"]) == status
    assert advice in capsys.readouterr().err
