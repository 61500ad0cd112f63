"""aisctl helps a user who has mistyped a command or finds nothing, and shows the configuration in force."""

import json
import sys
from contextlib import nullcontext
from types import SimpleNamespace

import pytest

from aisexec.services.configuration.distribution.messages import File, InUse, State
from aisexec_tools.aisctl import config, lock, manual, output, queue
from aisexec_tools.aisctl.main import COMMANDS, main
from aisexec_tools.aisctl.suggestions import FOREIGN
from libais import errors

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
    ],
)
def test_mistyped_command_gets_a_suggestion(capsys, typed, meant):
    assert main(typed.split()) == output.USAGE
    assert f"Did you mean `aisctl {meant}`?\n" in capsys.readouterr().err


def test_unlike_word_gets_no_suggestion(capsys):
    assert main(["node", "xyzzy"]) == output.USAGE
    assert capsys.readouterr().err == "aisctl: No such command 'xyzzy'.\nSee `aisctl node --help`.\n"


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
        monkeypatch.setattr(config, "Files", lambda **_: nullcontext(answers))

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
