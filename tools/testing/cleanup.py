"""Gives temporary nodes a directory, and removes what their daemons leave outside it."""

from __future__ import annotations

import os
import shutil
import signal
import tempfile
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
