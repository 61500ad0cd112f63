"""Gives temporary nodes a directory, and removes what their daemons leave outside it."""

from __future__ import annotations

import os
import shutil
import signal
import tempfile
import time
from contextlib import closing, suppress
from pathlib import Path
from typing import Final

from aisexec.host.guard_files import record_of, remove_guard_files
from aisexec.host.number_file import copy_of
from aisexec_guard.kernel.executives import find_guard
from aisexec_guard.kernel.handles import ProcessHandle
from aisexec_ipc.addresses import DIRECTORY_BYTES_MAX
from aisexec_ipc.blackbox import ring_path

GUARD_TIMEOUT: Final = 60.0
"""Seconds for a guard to stop its services."""

GUARD_START_TIMEOUT: Final = 10.0
POLL_INTERVAL: Final = 0.05


def temporary_directory() -> tempfile.TemporaryDirectory[str]:
    """Create the parent of the nodes' directories. It is in /tmp if TMPDIR is too long for sockets."""
    longest = os.fsencode(f"{tempfile.gettempdir()}/aisexec-12345678/node1")
    parent = None if len(longest) <= DIRECTORY_BYTES_MAX else "/tmp"
    return tempfile.TemporaryDirectory(prefix="aisexec-", dir=parent)


def make_state_directory(state_dir: Path) -> None:
    """Create a state directory that inherits nothing from a node whose test was killed."""
    state_dir.mkdir(parents=True)
    remove_guard_files(str(state_dir))


def remove_rings(pid: int) -> None:
    """Remove the rings of the clients of a daemon that has just been killed."""
    for rings in Path("/dev/shm").glob(f"qb-{pid}-*"):
        shutil.rmtree(rings, ignore_errors=True)


def await_starting_guard(daemon_pid: int, state_dir: Path) -> None:
    """Wait until a guard that the daemon has just started has the socket by which it is cleaned up."""
    children = Path(f"/proc/{daemon_pid}/task/{daemon_pid}/children")
    deadline = time.monotonic() + GUARD_START_TIMEOUT
    with suppress(OSError):
        socket_file = record_of(str(state_dir)).with_suffix(".socket")
        while not socket_file.exists() and time.monotonic() < deadline:
            commands = (Path(f"/proc/{pid}/cmdline").read_bytes() for pid in children.read_text().split())
            if not any(os.fsencode(socket_file.stem) in command for command in commands):
                return
            time.sleep(POLL_INTERVAL)


def clean_up_node(state_dir: Path) -> None:
    """Stop the guard and the services of a daemon that has exited, and remove its files in memory."""
    Path(ring_path(str(state_dir))).unlink(missing_ok=True)
    if not state_dir.exists():
        return
    _stop_guard(record_of(str(state_dir)))
    remove_guard_files(str(state_dir))
    for path in state_dir.resolve().iterdir():
        Path(copy_of(str(path))).unlink(missing_ok=True)


def _stop_guard(record: Path) -> None:
    if (found := find_guard(record)) is None:
        return
    connection, pid = found
    with connection, suppress(ProcessLookupError), closing(ProcessHandle(pid)) as guard:
        guard.send_signal(signal.SIGTERM)
        connection.close()
        if not guard.has_exited(GUARD_TIMEOUT):
            raise TimeoutError(f"waited {GUARD_TIMEOUT:g} s for the guard (process {pid}) to stop services")
