"""Implements `aisexec --dev`: a one-node cluster that needs neither root nor a configuration file."""

from __future__ import annotations

import os
import shlex
import shutil
import socket
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path
from typing import Final

from aisexec.config.development import CONFIG_FILE, FOREIGN_VARIABLES, provide_key, write_configuration
from aisexec.exit_codes import ExitCode
from aisexec.host.early_signals import defer_stop_signals
from aisexec.host.guard_files import remove_guard_files
from aisexec.host.lock import LockError, NodeLock
from aisexec.options import Options
from aisexec_ipc.addresses import DIRECTORY_BYTES_MAX, DIRECTORY_VARIABLE

LOOPBACK: Final = "127.0.0.1"

TOKEN_MS: Final = 10_000
"""A single node has no failure to detect. A long timeout lets it keep its locks on a busy machine."""


def run_dev(options: Options, run_daemon: Callable[[Options], int]) -> int:
    """Prepare the node's directory, pass its options to `run_daemon`, and return the exit status."""
    defer_stop_signals()  # an immediate exit would leave the temporary directory behind
    temporary = None
    try:
        try:
            if options.dev_directory is None:
                temporary = tempfile.mkdtemp(prefix="aisexec-dev-")
                remove_guard_files(temporary)
            directory = Path(temporary or options.dev_directory or "").absolute()
            configuration = _prepare(directory)
        except LockError:
            print(f"aisexec: --dev: another daemon is already running in {directory}", file=sys.stderr)
            return ExitCode.ALREADY_RUNNING
        except (OSError, ValueError) as error:
            print(f"aisexec: --dev: {error}", file=sys.stderr)
            return ExitCode.FAILURE
        print("# Starting a one-node cluster; Ctrl-C stops it. In the shell of your program, run:")
        print(f"export {DIRECTORY_VARIABLE}={shlex.quote(str(directory))}", flush=True)
        node_options = Options(["-f", "-c", str(configuration), "-l", str(directory / "pid")])
        # This user owns the node's process, files and key, and so gains nothing by applying a file.
        node_options.owner = os.geteuid()
        return run_daemon(node_options)
    finally:
        if temporary is not None:
            shutil.rmtree(temporary, ignore_errors=True)


def _prepare(directory: Path) -> Path:
    """Enter the directory, set the environment, and return the path of the new configuration file."""
    if len(os.fsencode(directory)) > DIRECTORY_BYTES_MAX:
        raise ValueError(
            f"the path {directory} is too long for sockets: name a directory of at most"
            f" {DIRECTORY_BYTES_MAX} bytes"
        )
    directory.mkdir(0o700, parents=True, exist_ok=True)
    # Both checks keep the daemon from running the services in an amf.conf that is not meant for it.
    status = directory.stat()
    if status.st_uid != os.geteuid() or status.st_mode & 0o002:
        raise ValueError(f"other users can write to {directory}: name a directory of your own")
    if not (directory / CONFIG_FILE).exists() and any(directory.iterdir()):
        raise ValueError(f"{directory} holds other files: name a new or empty directory")
    (directory / CONFIG_FILE).touch()
    lock = NodeLock(str(directory))
    lock.acquire()
    try:
        configuration = write_configuration(directory, [LOOPBACK], _free_port(), TOKEN_MS)
        os.environ.update(provide_key(directory), **{DIRECTORY_VARIABLE: str(directory)})
    finally:
        lock.release()
    for name in FOREIGN_VARIABLES:
        os.environ.pop(name, None)
    os.chdir(directory)
    return configuration


def _free_port() -> int:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        probe.bind((LOOPBACK, 0))
        return int(probe.getsockname()[1])
