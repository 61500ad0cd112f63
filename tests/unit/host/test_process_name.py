"""Tests of the process name and command line that other programs see."""

import subprocess
import sys
from pathlib import Path

import pytest

from aisexec.host import process_name

pytestmark = pytest.mark.tier("test")

SCRIPT = """\
from aisexec.host.process_name import set_process_name
set_process_name(["/usr/sbin/aisexec", "-f"])
print(open("/proc/self/comm").read() + open("/proc/self/cmdline").read().rstrip(chr(0)))
"""


def test_process_appears_as_corosync() -> None:
    done = subprocess.run([sys.executable, "-c", SCRIPT], capture_output=True, text=True, check=True)
    assert done.stdout == "corosync\ncorosync\0/usr/sbin/aisexec\0-f\n"


def test_long_arguments_keep_start_of_command_line() -> None:
    script = SCRIPT.replace('"-f"', '"-c", "/etc/" + 1000 * "x"')
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, check=True)
    assert done.stdout.startswith("corosync\ncorosync\0/usr/sbin/aisexec\0-c\0/etc/xxx")


def test_short_proc_stat_leaves_command_line_unchanged(monkeypatch: pytest.MonkeyPatch) -> None:
    """Some emulators omit the address of the arguments from /proc/self/stat."""
    before = Path("/proc/self/cmdline").read_bytes()
    monkeypatch.setattr(Path, "read_text", lambda path: "1 (python3) R 1 1 1 0 0\n")
    process_name._show(b"corosync")
    assert Path("/proc/self/cmdline").read_bytes() == before
