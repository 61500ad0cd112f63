"""Tests of the pid file: corosync's format, and a file that another process has locked."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from aisexec.exit_codes import ExitCode
from aisexec.host import pidfile
from aisexec.host.lock import LockError
from aisexec.host.pidfile import PidFile

pytestmark = pytest.mark.tier("test")

HOLD = """\
import fcntl, sys
file = open(sys.argv[1], "w")
fcntl.lockf(file, fcntl.LOCK_EX)
print("held", flush=True)
sys.stdin.read()
"""


@pytest.fixture
def taken(tmp_path: Path) -> Iterator[str]:
    """A pid file that another process has locked in the way corosync does."""
    path = str(tmp_path / "taken.pid")
    with subprocess.Popen(
        [sys.executable, "-c", HOLD, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as holder:
        assert holder.stdout is not None
        holder.stdout.readline()
        yield path
        holder.communicate()


def test_pid_file_is_written_and_removed(tmp_path: Path) -> None:
    path = tmp_path / "corosync.pid"
    path.write_text("4194304 of one that died\n")
    file = PidFile(str(path))
    file.write()
    assert path.read_text() == f"{os.getpid()}\n"
    file.remove()
    file.remove()
    assert not path.exists()


def test_locked_explicit_pid_file_is_an_error(taken: str) -> None:
    file = PidFile(taken)
    with pytest.raises(LockError, match="already running") as refused:
        file.write()
    assert refused.value.exit_code == ExitCode.ALREADY_RUNNING
    file.remove()
    assert os.path.exists(taken)


def test_pid_file_in_missing_directory_is_an_error(tmp_path: Path) -> None:
    with pytest.raises(LockError, match="No such file or directory"):
        PidFile(str(tmp_path / "none" / "x.pid")).write()


def test_locked_default_pid_file_is_left_alone(taken: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pidfile, "PID_FILE", taken)
    file = PidFile()
    file.write()
    file.remove()
    assert os.path.exists(taken)
