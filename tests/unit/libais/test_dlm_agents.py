"""The resource agent for DLM and its fence agent, with stand-ins for dlm_controld and the kernel."""

from __future__ import annotations

import os
import signal
import subprocess
import sys

import pytest

from aisexec.services.failover.amf.drivers.ocf import parse_actions
from aisexec_guard.launch import AGENTS_COMMANDS
from libais.amf_admin import Entity, HaState, Operation, RefusedError, Row
from libais.errors import CsError, CsException
from libais.ocf import dlm, dlm_stonith
from tests.harness.shared.unit.dlm_controld import CONTROLD, STATUS
from tests.harness.wait import wait_until

COMPONENT = "safComp=dlm,safSu=alpha,safSg=locking,safApp=locking"


def assigned(service, nodeid, role=HaState.ACTIVE):
    return Row(Entity.ASSIGNMENT, f"safSi={service},safApp={service}", service, nodeid=nodeid, role=role)


ROWS = [
    Row(Entity.NODE, "beta", "beta", nodeid=2),
    *(assigned("locking", 1), assigned("locking", 2)),
    *(assigned("locking", 3, HaState.STANDBY), assigned("web", 4)),
]


@pytest.fixture
def node(tmp_path, monkeypatch):
    """Provide a folder whose `kernel` has the lockspaces, and whose `status` is what dlm_tool prints."""
    scripts = {
        "dlm_controld": CONTROLD.format(python=os.path.realpath(sys.executable), place=tmp_path),
        "dlm_tool": f"#!/bin/sh\ncat {tmp_path}/status\n",
    }
    for name, script in scripts.items():
        (tmp_path / name).write_text(script)
        (tmp_path / name).chmod(0o755)
    for name in ("kernel", "dlm"):
        (tmp_path / name).mkdir()
    (tmp_path / "status").write_text(STATUS.format("", "M"))
    paths = {"LOCKSPACES": "kernel", "CONFIGFS": "", "PID_FILE": "pid", "OOM_SCORE": "oom"}
    for name, path in paths.items():
        monkeypatch.setattr(dlm, name, str(tmp_path / path))
    monkeypatch.setattr(dlm, "POLL_INTERVAL", 0.01)
    monkeypatch.setattr(dlm, "_status_rows", lambda: ROWS)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    monkeypatch.setenv("SA_AMF_COMPONENT_NAME", COMPONENT)
    yield tmp_path
    if pid := dlm.daemon_pid():
        os.kill(pid, signal.SIGKILL)


def test_daemon_is_stopped_only_without_lockspaces(node):
    (node / "pid").write_text(f"{os.getpid()}\n")
    assert [dlm.main([action]) for action in ("monitor", "stop", "start", "monitor")] == [7, 0, 0, 0]
    (node / "kernel/files").mkdir()
    with pytest.raises(dlm.AgentError, match=r"still in use \(files\)"):
        dlm.stop(0.05)
    assert not (node / "left").exists()
    (node / "kernel/files").rmdir()
    assert [dlm.main([action]) for action in ("stop", "monitor")] == [0, 7]
    assert (node / "left").exists()


def test_abandoned_lockspace_fails_every_action(node, capsys):
    (node / "kernel/files").mkdir()
    assert [dlm.main([action]) for action in ("monitor", "stop", "start")] == [1, 1, 1]
    assert capsys.readouterr().err.count("left lockspaces behind (files); reboot this node") == 3
    assert not (node / "pid").exists()


@pytest.mark.parametrize(
    ("status", "reason"),
    [
        (STATUS.format("", "X"), "^beta may still use DLM"),
        (STATUS.format("fence_init", "M"), "waits for quorum, or for a node to be fenced"),
        ("cannot connect to dlm_controld\n", "see dlm_tool status"),
    ],
    ids=["missing node", "fencing unknown", "no answer"],
)
def test_start_fails_and_leaves_the_group_while_another_node_may_hold_locks(node, status, reason):
    (node / "status").write_text(status)
    with pytest.raises(dlm.AgentError, match=reason):
        dlm.start(0.05)
    wait_until((node / "left").exists, 30, "dlm_controld gets SIGTERM")


def test_commands_run_from_the_agents_path():
    def run(*argv, given=""):
        environment = {"PATH": f"{AGENTS_COMMANDS}:{os.defpath}", "AISEXEC_PYTHON": sys.executable}
        return subprocess.run(argv, input=given, env=environment, capture_output=True, text=True, check=False)

    assert parse_actions(run("aisexec-dlm", "meta-data").stdout)["stop"]["timeout"] == "30s"
    assert run("aisexec-dlm", "promote").returncode == 3
    refused = run("dlm_stonith", given="node=2\n")
    assert (refused.returncode, "fail_time=SECONDS" in refused.stderr) == (1, True)


@pytest.mark.parametrize(
    "text", ["", "node=2\nfail_time=0\n", "node=x\nfail_time=5\n", "node=-2\nfail_time=5"]
)
def test_request_needs_a_node_and_a_time(text):
    assert dlm_stonith.parse_request(["other\n", "node=2\n", "fail_time=1700000000\n"]) == (2, 1700000000)
    with pytest.raises(ValueError, match="node=ID"):
        dlm_stonith.parse_request(text.splitlines())


def test_fence_agent_repeats_a_refused_request_and_fails_without_a_daemon(monkeypatch):
    monkeypatch.setattr(dlm_stonith, "POLL_INTERVAL", 0)
    asked, answers = [], [RefusedError("waiting", code=CsError.BAD_OPERATION)] * 2

    def order(*request):
        asked.append(request)
        if answers:
            raise answers.pop()

    dlm_stonith.wait_for_proof(order, 2, 17)
    assert asked == [(Operation.ENSURE_OFF, "2", "17")] * 3
    answers.append(CsException("the daemon has gone", code=CsError.LIBRARY))
    with pytest.raises(CsException):
        dlm_stonith.wait_for_proof(order, 2, 17)
