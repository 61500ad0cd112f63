"""Programs that run as somebody else, elsewhere and within limits."""

import os
import pwd
import uuid
from pathlib import Path

import pytest

from aisexec_guard.protocol import Ran, Run, Start, Started
from tests.harness.wait import wait_until
from tests.unit.guard.talk import PATIENCE, Talk, alive

pytestmark = pytest.mark.skipif(os.geteuid() != 0, reason="needs root: it takes on other users")


@pytest.fixture
def guard(tmp_path):
    talk = Talk(f"test-{uuid.uuid4()}", tmp_path / "record.json")
    yield talk
    talk.close()


def run(guard, script, *identity, env=()):
    command = ["/bin/sh", "-c", script]
    return guard.ask(Run, "web", command, dict(env), [], PATIENCE, False, True, *identity, answer=Ran).output


def test_a_program_is_its_users_with_what_a_login_sets(guard):
    nobody = pwd.getpwnam("nobody")
    said = run(guard, "id -u; id -g; id -G; echo $USER $HOME; pwd", "nobody").splitlines()
    assert said[:2] == [str(nobody.pw_uid), str(nobody.pw_gid)]
    assert "0" not in said[2].split()
    assert said[3:] == [f"nobody {nobody.pw_dir}", "/"]
    assert run(guard, "echo $HOME", "nobody", env={"HOME": "/srv"}) == "/srv"
    assert run(guard, "id -u; id -g", f"{nobody.pw_uid}:daemon").splitlines()[1] != str(nobody.pw_gid)


def test_it_can_open_its_standard_error(guard):
    assert run(guard, "echo here >/dev/stderr", "nobody") == "here"


def test_directory_and_limits(guard, tmp_path):
    limits = {"nofile": [64, 128], "core": [-1, -1]}
    said = run(guard, "pwd; ulimit -Sn; ulimit -Hn; ulimit -c", "", str(tmp_path), limits)
    assert said.splitlines() == [str(tmp_path), "64", "128", "unlimited"]


@pytest.mark.parametrize(
    ("identity", "why"),
    [
        (("no-such-user",), "there is no user no-such-user on this node"),
        (("nobody:no-such-group",), "there is no group no-such-group on this node"),
        (("", "/no/such"), "directory /no/such: No such file or directory"),
        (("", "/", {"nofile": [2, 1]}), "limit nofile cannot be 2:1: "),
    ],
)
def test_what_is_not_there_is_named(guard, identity, why):
    assert run(guard, "true", *identity).startswith(why)
    assert guard.ask(Start, "web", ["/bin/true"], {}, [], *identity, answer=Started).problem.startswith(why)


def test_another_users_program_ends_with_a_guard_that_is_killed(guard):
    told = Path(f"/tmp/aisexec-{uuid.uuid4()}")
    try:
        command = ["/bin/sh", "-c", f"echo $$ >{told}; exec sleep 1000"]
        guard.ask(Start, "web", command, {}, [], "nobody", answer=Started)
        wait_until(lambda: told.exists() and told.read_text().endswith("\n"), PATIENCE, "it says who it is")
        pid = int(told.read_text())
        guard.process.kill()
        wait_until(lambda: not alive(pid), PATIENCE, "it has ended")
    finally:
        told.unlink(missing_ok=True)
