"""Checks, stops and hooks run as their user while the name service does not answer."""

import json
import os
import subprocess
import sys
import uuid

import pytest

from aisexec_guard.launch import launch
from aisexec_guard.protocol import (
    DECLARED_TIMEOUT,
    HUNG_BEFORE_EXEC,
    STOP_SETTINGS,
    Notification,
    Ran,
    Run,
    Start,
    Started,
    StartTimeout,
    Stop,
    Stopped,
    StopSettings,
)
from tests.harness.name_service import GROUP, NameService
from tests.unit.guard.client import TIMEOUT, GuardClient

pytestmark = [pytest.mark.tier("ci"), pytest.mark.needs("other users", "mounts")]

IDS = ["/bin/sh", "-c", "echo $USER $(sed -n 's/^[UG]id:\t[0-9]*\t.*\t//p; s/^Groups://p' /proc/self/status)"]
"""Prints the user's name, id, group and supplementary groups. `id` would ask the name service."""
NOBODY = f"nobody 65534 65534 {GROUP} 65534"


@pytest.fixture
def ldap(tmp_path):
    return NameService(tmp_path / "ldap")


@pytest.fixture
def guard(tmp_path, ldap):
    client = GuardClient(f"test-{uuid.uuid4()}", tmp_path / "record.json", ldap.enter)
    yield client
    ldap.recover()
    client.close()


def start(guard, user="nobody", component="web"):
    return guard.call(Start, component, ["sleep", "1000"], {}, [], user, answer=Started).problem


def check(guard, user="nobody", component="web", argv=IDS):
    return guard.call(Run, component, argv, {}, [], 2.0, False, True, user, answer=Ran).output


@pytest.mark.parametrize("outage", [NameService.hang, NameService.refuse])
def test_check_has_the_ids_that_the_start_has_found(guard, ldap, outage):
    assert start(guard) == ""
    outage(ldap)
    assert check(guard) == NOBODY


@pytest.mark.parametrize("outage", [NameService.hang, NameService.refuse])
def test_check_without_a_start_falls_back_to_the_last_answer(guard, ldap, outage):
    before = check(guard, "remote", "node_check=space")
    assert before == f"remote 54321 54321 {GROUP} 54321"
    outage(ldap)
    assert check(guard, "remote", "node_check=space") == before


def test_abandoned_lookup_leaves_no_process_to_the_check(guard, ldap):
    check(guard)
    ldap.hang()
    assert check(guard, argv=["/bin/sh", "-c", "exec cat /proc/$$/task/$$/children"]) == ""


def test_changed_groups_apply_to_all_but_the_checks_of_a_running_program(guard, ldap):
    assert start(guard) == ""
    ldap.set_group(GROUP + 1)
    changed = NOBODY.replace(str(GROUP), str(GROUP + 1))
    assert check(guard, component="node_check=space") == changed
    assert check(guard) == NOBODY
    assert guard.call(Stop, "web", 1.0, answer=Stopped).problem == ""
    assert start(guard) == ""
    assert check(guard) == changed


def test_start_takes_no_earlier_answer(guard, ldap):
    check(guard)
    ldap.hang()
    guard.send(StartTimeout(1.5))
    assert start(guard) == f"sleep timed out: {HUNG_BEFORE_EXEC}"


def test_damaged_file_is_replaced(guard, ldap, tmp_path):
    assert start(guard) == ""
    for file in tmp_path.glob("record.account-*"):
        assert not file.stat().st_mode & 0o077
        file.write_text("[1]")
    assert check(guard) == NOBODY
    ldap.hang()
    assert check(guard) == NOBODY


def test_guard_runs_a_stop_command_by_itself(guard, ldap):
    assert start(guard) == ""
    settings = StopSettings({}, "nobody", "/", {}, is_strict=True)
    env = {STOP_SETTINGS: json.dumps(settings._asdict()), DECLARED_TIMEOUT: "3000"}
    script = f'[ "$("$@")" = "{NOBODY}" ] && ! env | grep ACCOUNT'
    stop = launch("stopper", "/bin/sh", "-c", script, "sh", *IDS)
    guard.call(Run, "web", ["true"], env, stop, TIMEOUT, False, answer=Ran)
    ldap.hang()
    assert guard.call(Stop, "web", 3.0, answer=Stopped).problem == ""


def test_hook_runs(guard, ldap):
    assert start(guard) == ""
    ldap.hang()
    hook = json.dumps(Notification(IDS, {}, "nobody", 3.0)._asdict())
    notifier = launch("notifier")
    ran = guard.call(Run, "hook", notifier, {}, [], 3.0, False, False, "", "/", {}, hook, answer=Ran)
    assert ran.output == NOBODY


def test_daemon_reads_its_configuration_without_the_groups_of_the_gateway(ldap):
    ldap.hang()
    script = f"from aisexec.config.machine import read_problem; print(read_problem({os.devnull!r}, 'nobody'))"
    command = [*ldap.enter, sys.executable, "-c", script]
    assert subprocess.run(command, capture_output=True, timeout=TIMEOUT, check=True).stdout == b"\n"
