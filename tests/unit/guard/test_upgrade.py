"""Tests of a real guard that executes a new build of itself."""

import json
import os
import shutil
import signal
import subprocess
import sys
import uuid
from pathlib import Path

import pytest

import aisexec_guard
from aisexec_guard.launch import build, launch
from aisexec_guard.main import _tell_parent
from aisexec_guard.protocol import (
    DECLARED_TIMEOUT,
    STOP_SETTINGS,
    Clean,
    Ended,
    Lease,
    Notice,
    Ran,
    Recalled,
    Run,
    Start,
    Started,
    StopSettings,
    Upgrade,
    Watch,
)
from tests.harness.disk import made_disk
from tests.harness.wait import wait_until
from tests.unit.guard.client import TIMEOUT, GuardClient, alive, soon
from tests.unit.guard.machine import Machine

pytestmark = pytest.mark.tier("test")


@pytest.fixture
def guard(tmp_path):
    client = GuardClient(f"test-{uuid.uuid4()}", tmp_path / "record.json")
    yield client
    client.close()


def upgrade(guard, argv=None):
    guard.send(Upgrade(argv or launch("main"), "9.0", "another"))
    guard.send(Lease(soon(3600)))
    guard.socket.settimeout(5 * TIMEOUT)  # a check that a stall has slowed is repeated after some seconds
    assert guard.expect(Recalled).release == "9.0"


def arguments(pid):
    return Path(f"/proc/{pid}/cmdline").read_text().split("\0")


@pytest.mark.tier("ci")
def test_guard_and_parent_run_the_new_program_and_keep_everything(guard, tmp_path):
    shutil.copytree(Path(aisexec_guard.__file__).parent, tmp_path / "new" / "aisexec_guard")
    new = [word.replace("sys.path[:0] = [", f"sys.path[:0] = ['{tmp_path}/new', ") for word in launch("main")]
    go, stopped = tmp_path / "go", tmp_path / "stopped"
    script = f"echo before; until [ -e {go} ]; do sleep 0.02; done; echo after Canary; exit 3"
    env = {"SA_AMF_COMPONENT_NAME": "web", "SECRET": "Canary"}
    web = guard.call(Start, "web", ["sh", "-c", script], env, [], answer=Started).number
    daemon = ["sh", "-c", "setsid sleep 1000 >&- 2>&- & echo $!"]
    pid = int(guard.call(Run, "db", daemon, {}, ["touch", str(stopped)], TIMEOUT, answer=Ran).output)
    check = guard.request(Run, "db", ["sh", "-c", script], {}, [], 1000.0, False)
    with subprocess.Popen(["sleep", "1000"]) as foreign:
        try:
            watch, before = guard.request(Watch, "other", foreign.pid, 0), guard.pid
            upgrade(guard, new)
        finally:
            foreign.kill()
    assert guard.expect(Ended).number == watch
    assert (guard.pid, arguments(before)[: len(new)]) == (before, new)
    wait_until(lambda: arguments(guard.process.pid)[: len(new)] == new, TIMEOUT, "the parent has upgraded")
    go.touch()
    reports = {guard.expect(Ran | Ended) for _ in range(2)}
    assert reports == {
        Ended(web, 3, "before\nafter (not shown)"),
        Ran(check, 3, False, "before\nafter Canary"),
    }
    assert (alive(pid), stopped.exists()) == (True, False)
    guard.process.send_signal(signal.SIGTERM)
    assert guard.expect(Clean).reason == "the guard received SIGTERM"
    assert (alive(pid), stopped.exists(), guard.process.wait(TIMEOUT)) == (False, True, 0)


@pytest.mark.tier("ci")
def test_programs_of_an_upgraded_guard_inherit_no_descriptors(guard):
    guard.call(Start, "web", ["sleep", "1000"], {}, [], answer=Started)
    upgrade(guard)
    assert guard.call(Run, "x", ["ls", "/proc/self/fd"], {}, [], TIMEOUT, answer=Ran).output == "0\n1\n2\n3"


@pytest.mark.tier("ci")
@pytest.mark.parametrize("broken", [["/no/such/python"], ["sh", "-c", "echo SyntaxError; exit 1"]])
def test_guard_stays_if_the_new_program_cannot_read_its_state(guard, broken):
    number = guard.call(Start, "web", ["sleep", "1000"], {}, [], answer=Started).number
    guard.send(Upgrade(broken, "9.0", "another"))
    while "cannot upgrade itself" not in guard.expect(Notice).text:
        pass
    assert guard.call(Run, "x", ["true"], {}, [], TIMEOUT, answer=Ran)[:2] == (number + 1, 0)


def with_edited_snapshot(edit):
    """Return the command of a guard whose check gets a snapshot that a sed script has changed."""
    script = 'case "$*" in *--check) sed "$0" | "$@";; *) exec "$@";; esac'
    return ["/bin/sh", "-c", script, edit, *launch("main")]


@pytest.mark.tier("ci")
@pytest.mark.parametrize("member", ["locks", "buffers", "shim", "is_stale"])
def test_guard_stays_if_the_new_program_cannot_read_the_state_of_the_kernel_layer(guard, member):
    guard.call(Start, "web", ["sleep", "1000"], {}, [], answer=Started)
    guard.send(Upgrade(with_edited_snapshot(f's/"{member}":/"renamed":/'), "9.0", "another"))
    while "cannot upgrade itself" not in (text := guard.expect(Notice).text):
        pass
    assert f"cannot read the state of the running one (KeyError('{member}'))" in text
    assert guard.call(Run, "x", ["true"], {}, [], TIMEOUT, answer=Ran).status == 0


@pytest.mark.tier("ci")
def test_check_accepts_the_snapshot_of_release_1_6_without_the_kernel_layer(guard):
    upgrade(guard, with_edited_snapshot('s/"kernel":/"absent":/'))


@pytest.mark.tier("ci")
def test_stop_commands_work_after_the_library_and_the_interpreter_have_moved(guard, tmp_path):
    stopper = launch("stopper", "touch", tmp_path / "program")
    for path in (sys.executable, str(Path(aisexec_guard.__file__).parents[1])):
        stopper = [word.replace(path, "/gone") for word in stopper]
    settings = json.dumps(StopSettings({}, "", "/", {}, is_strict=True)._asdict())
    env = {"PATH": os.defpath, DECLARED_TIMEOUT: "10000", STOP_SETTINGS: settings}
    guard.call(Start, "web", ["sleep", "1000"], env, stopper, answer=Started)

    old = "/gone/libais/ocf/bin"
    env = {"PATH": f"{old}:{os.defpath}", "HA_SBIN_DIR": old, "AISEXEC_PYTHON": "/gone/python"}
    env |= {"OCF_RESOURCE_INSTANCE": "db", "OCF_RESKEY_port": "7"}
    tools = 'crm_resource "$HA_SBIN_DIR/crm_resource" "$1"'
    script = f'for tool in {tools}; do "$tool" -r db -g port; done >"$0"'
    agent = ["sh", "-c", script, str(tmp_path / "agent"), f"{old}/crm_resource"]
    guard.call(Run, "db", ["true"], env, agent, TIMEOUT, answer=Ran)

    upgrade(guard)
    guard.send(Lease(soon(0)))
    assert guard.expect(Clean).reason == "the lease expired"
    assert (tmp_path / "program").exists()
    assert (tmp_path / "agent").read_text() == 3 * "7\n"


def test_guard_of_the_same_build_does_nothing(guard, tmp_path):
    guard.send(Upgrade(["touch", str(tmp_path / "checked"), "--"], "", build()))
    for _ in range(2):
        assert guard.call(Run, "x", ["true"], {}, [], TIMEOUT, answer=Ran).status == 0
    assert not (tmp_path / "checked").exists()


@pytest.mark.tier("ci")
@pytest.mark.needs("loop devices")
def test_upgraded_guard_still_watches_and_releases_a_disk(tmp_path):
    with made_disk(tmp_path) as disk:
        machine = Machine(tmp_path, disk)
        try:
            assert machine.mount() == ""
            upgrade(machine.guard)
            machine.call("mount", "-t", "tmpfs", "none", machine.place)
            assert "is covered" in machine.guard.expect(Ended).output
            machine.call("umount", machine.place)
            machine.expire()
            os.close(os.open(disk, os.O_RDONLY | os.O_EXCL))
        finally:
            machine.close()


@pytest.mark.parametrize(("pending", "count"), [(set(), 1), ({signal.SIGTERM}, 0)])
def test_init_is_not_signalled_if_the_parent_has_died_during_the_upgrade(monkeypatch, pending, count):
    signalled = []
    monkeypatch.setattr(os, "kill", lambda pid, number: signalled.append(pid))
    monkeypatch.setattr(signal, "sigpending", lambda: pending)
    _tell_parent()
    assert signalled == count * [os.getppid()]
