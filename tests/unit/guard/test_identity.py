"""Tests of running programs with another user, working directory and resource limits."""

import pwd
import uuid
from pathlib import Path

import pytest

from aisexec_guard.protocol import Ran, Run, Start, Started
from tests.harness.wait import wait_until
from tests.unit.guard.client import TIMEOUT, GuardClient, alive

pytestmark = [
    pytest.mark.tier("test"),
    pytest.mark.needs("other users"),
]


@pytest.fixture
def guard(tmp_path):
    client = GuardClient(f"test-{uuid.uuid4()}", tmp_path / "record.json")
    yield client
    client.close()


def run(guard, script, *identity, env=()):
    command = ["/bin/sh", "-c", script]
    return guard.call(Run, "web", command, dict(env), [], TIMEOUT, False, True, *identity, answer=Ran).output


def test_program_runs_as_its_user_with_the_login_environment(guard):
    nobody = pwd.getpwnam("nobody")
    output = run(guard, "id -u; id -g; id -G; echo $USER $HOME; pwd", "nobody").splitlines()
    assert output[:2] == [str(nobody.pw_uid), str(nobody.pw_gid)]
    assert "0" not in output[2].split()
    assert output[3:] == [f"nobody {nobody.pw_dir}", "/"]
    assert run(guard, "echo $HOME", "nobody", env={"HOME": "/srv"}) == "/srv"
    assert run(guard, "id -u; id -g", f"{nobody.pw_uid}:daemon").splitlines()[1] != str(nobody.pw_gid)


@pytest.mark.tier("ci")
def test_root_gets_the_login_variables_only_if_it_is_named(guard):
    assert run(guard, "echo ${LOGNAME-unset}") == "unset"
    assert run(guard, "echo $LOGNAME $HOME", "root") == f"root {pwd.getpwnam('root').pw_dir}"


@pytest.mark.tier("ci")
@pytest.mark.needs("priority")
def test_program_and_shim_do_not_inherit_the_priority_with_which_the_guard_was_started(tmp_path):
    guard = GuardClient(f"test-{uuid.uuid4()}", tmp_path / "record.json", ["nice", "--adjustment=-40"])
    try:
        assert run(guard, "cut -d' ' -f19 /proc/$$/stat /proc/$PPID/stat").split() == ["0", "0"]
    finally:
        guard.close()


def test_unprivileged_program_can_open_dev_stderr(guard):
    assert run(guard, "echo here >/dev/stderr", "nobody") == "here"


def test_directory_and_limits_are_applied(guard, tmp_path):
    limits = {"nofile": [64, 128], "core": [-1, -1]}
    output = run(guard, "pwd; ulimit -Sn; ulimit -Hn; ulimit -c", "", str(tmp_path), limits)
    assert output.splitlines() == [str(tmp_path), "64", "128", "unlimited"]


@pytest.mark.tier("ci", after=1)
@pytest.mark.parametrize(
    ("identity", "why"),
    [
        (("no-such-user",), "there is no user no-such-user on this node"),
        (("nobody:no-such-group",), "there is no group no-such-group on this node"),
        (("", "/no/such"), "directory /no/such: No such file or directory"),
        (("", "/", {"nofile": [2, 1]}), "cannot set limit nofile to 2:1: "),
    ],
)
def test_invalid_user_directory_or_limit_is_reported(guard, identity, why):
    assert run(guard, "true", *identity).startswith(why)
    assert guard.call(Start, "web", ["/bin/true"], {}, [], *identity, answer=Started).problem.startswith(why)


def test_program_of_another_user_dies_when_the_guard_is_killed(guard):
    marker = Path(f"/tmp/aisexec-{uuid.uuid4()}")
    try:
        command = ["/bin/sh", "-c", f"echo $$ >{marker}; exec sleep 1000"]
        guard.call(Start, "web", command, {}, [], "nobody", answer=Started)
        wait_until(lambda: marker.exists() and marker.read_text().endswith("\n"), TIMEOUT, "pid written")
        pid = int(marker.read_text())
        guard.process.kill()
        wait_until(lambda: not alive(pid), TIMEOUT, "it has ended")
    finally:
        marker.unlink(missing_ok=True)
