"""How the guard runs the stop command of a program."""

import json
import os
import subprocess

import pytest

from aisexec_guard.launch import launch
from aisexec_guard.protocol import DECLARED_TIMEOUT, STOP_SETTINGS, StopSettings

pytestmark = pytest.mark.tier("ci")

STRICT = StopSettings({}, "", "/", {}, is_strict=True)


def stop(settings, *argv):
    env = {"PATH": os.defpath, DECLARED_TIMEOUT: "1000", STOP_SETTINGS: json.dumps(settings._asdict())}
    return subprocess.run(launch("stopper", *argv), env=env, capture_output=True, text=True, check=False)


@pytest.mark.needs("other users")
def test_command_runs_as_its_step_does():
    settings = StopSettings({"HOME": "/own"}, "nobody", "/usr", {"nofile": [77, 77]}, is_strict=True)
    script = f"echo $(id -un) $USER $HOME $(pwd) $(ulimit -n) ${STOP_SETTINGS} ${DECLARED_TIMEOUT}"
    assert stop(settings, "sh", "-c", script).stdout == "nobody nobody /own /usr 77\n"


def test_status_counts_only_for_a_command_that_succeeds_when_nothing_runs():
    assert stop(STRICT, "sh", "-c", "exit 3").returncode == 3
    assert stop(STRICT._replace(is_strict=False), "sh", "-c", "exit 3").returncode == 0


def test_unmounted_directory_or_command_does_not_block_the_node(tmp_path):
    assert stop(STRICT._replace(directory=str(tmp_path / "gone")), "pwd").stdout == "/\n"
    assert stop(STRICT, str(tmp_path / "gone")).returncode == 0


def test_script_without_interpreter_line_runs_in_the_shell(tmp_path):
    script = tmp_path / "stop"
    script.write_text('exit "$1"\n')
    script.chmod(0o755)
    assert stop(STRICT, str(script), "3").returncode == 3
