"""What scripts rely on: `changed`, `status --wait`, and the exit statuses of a lost race and of Ctrl-C."""

import json
import socket
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from aisexec.config.types.findings import Finding
from aisexec.services.configuration.distribution import codec
from aisexec.services.configuration.distribution.messages import NodeReport, Outcome, Result
from aisexec_ipc.addresses import using_directory
from aisexec_ipc.layouts.amf import SERVICE_NAME
from aisexec_ipc.status.health import (
    ClusterHealth,
    DurableHealth,
    Health,
    NodeHealth,
    NodeState,
    Notice,
    NoticeKind,
    ServiceHealth,
)
from aisexec_tools.aisctl import settling
from aisexec_tools.aisctl.changing import Proposal, submit
from aisexec_tools.aisctl.entities import Request
from aisexec_tools.aisctl.main import main
from aisexec_tools.aisctl.output import CommandError
from aisexec_tools.common.health import HealthUnavailable, with_stall
from libais.amf_admin import Operation
from libais.errors import TimedOutError, VersionError

STATE = SimpleNamespace(files={"amf.conf": "old\n"}, base="")
SETTLED = ClusterHealth("shop", "alpha", True, (NodeHealth("alpha", 1, NodeState.STANDBY),))
UNSETTLED = [
    ("beta to join", {"nodes": (NodeHealth("beta", 2, NodeState.OFF),)}),
    ("beta to catch up", {"notices": (Notice(NoticeKind.CATCHING_UP, "beta", ""),)}),
    ("db to finish changing", {"services": (ServiceHealth("db", Health.FAILED, in_transition=True),)}),
    ("db to settle", {"pending": ("db to settle",)}),
    ("quorum", {"quorate": False}),
    ("durable state", {"durable": DurableHealth(Health.FAILED)}),
]


@pytest.mark.parametrize(
    ("text", "changes", "expected"),
    [("old\n", (), False), ("old", (), True), (None, (), True), ("old\n", ("totem.token",), True)],
)
def test_apply_says_whether_anything_has_changed(text, changes, expected):
    outcome = Outcome(Result.APPLIED, nodes=(NodeReport("beta", (), (), changes),))
    assert Proposal(STATE, {"amf.conf": text}).document(outcome)["changed"] is expected


@pytest.mark.parametrize(
    ("result", "expected"),
    [
        (Result.REFUSED, (1, "refused", False)),
        (Result.BUSY, (75, "refused", False)),
        (Result.UNFINISHED, (75, "unfinished", True)),
    ],
)
def test_apply_says_whether_to_try_again(result, expected):
    daemon = SimpleNamespace(change=lambda request: Outcome(result))
    with pytest.raises(CommandError) as caught:
        submit(daemon, Proposal(STATE, {"amf.conf": "new\n"}), is_check=False)
    assert (caught.value.status, caught.value.details["result"], caught.value.details["changed"]) == expected


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (Finding("/my: files/amf.conf", 3, "reworded", is_missing=True), "beta: draft:3: reworded\nIf it"),
        (Finding("/etc/amf.conf", 3, "key 'there is no unit'"), "beta: draft:3: key 'there is no unit'$"),
        ("a plain sentence", "beta: a plain sentence$"),
    ],
)
def test_a_refusal_does_not_depend_on_the_wording_of_its_errors(error, expected):
    answer = codec.pack(Outcome(Result.REFUSED, nodes=(NodeReport("beta", (error,), (), ()),)))
    daemon = SimpleNamespace(change=lambda request: codec.unpack(Outcome, answer))
    with pytest.raises(CommandError, match=expected) as caught:
        submit(daemon, Proposal(STATE, {"amf.conf": "new\n"}, {"amf.conf": "draft"}), is_check=True)
    assert caught.value.details["nodes"][0]["errors"] == [str(error)]


def test_keys_that_change_on_some_nodes_are_listed():
    token = Finding("/etc/corosync.conf", 3, "totem.token: 1000 -> removed", effect="in force now")
    debug = replace(token, text="logging.debug: on -> off")
    nodes = NodeReport("alpha", (), (), (token,)), NodeReport("beta", (), (), (replace(token, line=4), debug))
    paragraphs = list(Proposal(STATE, {}).effects(Outcome(Result.VALID, nodes=nodes)))
    assert paragraphs[1].splitlines()[1:] == ["beta: logging.debug: on -> off"]


def wait(monkeypatch, readings, *options):
    """Run `status --wait`, which must use exactly these readings, and return its exit status."""
    read = Mock(side_effect=readings)
    monkeypatch.setattr(settling, "read_health", read)
    monkeypatch.setattr(settling, "POLL_INTERVAL", 0)
    status = main(["status", "--wait", "--json", *options])
    assert read.call_count == len(readings)
    return status


@pytest.mark.parametrize(("phrase", "fields"), UNSETTLED)
def test_status_waits_and_names_what_is_outstanding(monkeypatch, capsys, phrase, fields):
    unsettled = replace(SETTLED, **fields)
    assert wait(monkeypatch, [unsettled], "--timeout", "0") == 75
    document = json.loads(capsys.readouterr().out)
    assert (document["name"], document["exit_status"]) == ("shop", 75)
    assert document["error"].endswith(f"waiting for {phrase}")
    assert wait(monkeypatch, [HealthUnavailable("down"), SETTLED, unsettled, SETTLED, SETTLED]) == 0


def test_status_does_not_wait_in_vain(monkeypatch):
    failed = replace(SETTLED, services=(ServiceHealth("db", Health.FAILED),))
    assert wait(monkeypatch, [failed] * 2) == 2
    too_old = HealthUnavailable("old")
    too_old.__context__ = VersionError("health")
    assert wait(monkeypatch, [too_old]) == 69
    assert wait(monkeypatch, [TimedOutError("hung")]) == 69
    assert wait(monkeypatch, [HealthUnavailable("down")], "--timeout", "0") == 69
    assert wait(monkeypatch, [], "--watch") == main(["status", "--timeout", "1"]) == 64


@pytest.mark.parametrize(
    ("operation", "answer", "text"),
    [
        (Operation.SI_SWAP, True, "continues with the move"),
        (Operation.LOCK, True, "continues with what it has accepted"),
        (Operation.SI_SWAP, KeyboardInterrupt, "If the cluster has received"),
    ],
)
def test_ctrl_c_says_that_the_cluster_continues(monkeypatch, operation, answer, text):
    daemon = Mock(entities=Mock(side_effect=[[], KeyboardInterrupt]), order=Mock(side_effect=[answer]))
    monkeypatch.setattr("aisexec_tools.common.amf.catch_up.Handle", lambda **_: nullcontext(daemon))
    with pytest.raises(CommandError, match=text) as caught:
        Request(daemon, "db", no_wait=False, timeout=60).send(operation, "safSi=db")
    assert caught.value.status == 130


@pytest.mark.timeout(10)
def test_error_of_a_command_does_not_wait_for_a_hung_daemon(tmp_path, monkeypatch):
    monkeypatch.setattr("aisexec_tools.common.health.STALL_QUERY_TIMEOUT", 0.01)
    monkeypatch.chdir(tmp_path)  # the path of a socket must be short
    with socket.socket(socket.AF_UNIX) as hung, using_directory("."):
        hung.bind(SERVICE_NAME)
        hung.listen()
        assert with_stall("the call has timed out") == "the call has timed out"
