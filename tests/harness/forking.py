"""Starts daemons and commands as forks of a process that has imported their modules already.

Imports take most of the CPU time of a start. A forked program has its own process id, namespaces, signals and
exit status. It differs from an executed one in its parent, in /proc/PID/environ and in the pages that it
shares. Tests of the start itself or of memory use are therefore marked `executed`.
"""

from __future__ import annotations

import atexit
import json
import os
import select
import socket
import subprocess
import sys
import threading
from collections.abc import Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import Any

from aisexec_tools.lab import Host

ROOT = Path(__file__).parents[2]
DAEMON = ("aisexec.main", "aisexec.checking", "aisexec.start", "aisexec.net.udpu")
AISCTL = str(Path(sys.executable).with_name("aisctl"))
PADDING = "." * 1024
"""This argument of the server makes room for the command line of a child."""

usual_environment: dict[str, str] | None = None
"""Programs are forked only while `environment()` equals this, because Python and the dynamic linker read
variables when they start. tests/conftest.py sets it, so benchmarks and other scripts never fork."""


def environment() -> dict[str, str]:
    """Return this process's environment without the variables that pytest changes."""
    return {name: value for name, value in os.environ.items() if not name.startswith("PYTEST_")}


def start(
    host: Host, command: Sequence[str], *, run: Path | None = None, nodeid: int = 0, **options: Any
) -> subprocess.Popen[Any]:
    """Start a program on a host, as a fork if possible. `options` are those of `subprocess.Popen`.

    run: the directory to mount on /run.
    nodeid: each node's daemon has its own server. Forks of one server share the seed of `hash`, which would
        hide a result that depends on the order of a set.
    """
    modules = _modules_of(command)
    if modules and options["cwd"] == ROOT and environment() == usual_environment:
        return Forked(_server(modules, nodeid), host, run, command, **options)
    return subprocess.Popen(host.enter(command, run=run), **options)


def _modules_of(command: Sequence[str]) -> tuple[str, ...]:
    """Return the modules to preload for a command, or none if it must be executed."""
    if command[0] == AISCTL:
        return ("aisexec_tools.aisctl.main",)
    if list(command[:2]) == [sys.executable, "-m"]:
        if command[2] == "aisexec.main":
            return DAEMON
        if command[2].startswith(("tools.", "aisexec_tools.")):
            return (command[2],)
    return ()


class Server:
    """A running `tests.harness.fork_server`. It exits with this process, and its children are then killed."""

    def __init__(self, modules: Sequence[str]) -> None:
        self._lock = threading.Lock()
        self._channel, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        with theirs:
            self._process = subprocess.Popen(
                [sys.executable, "-m", "tests.harness.fork_server", str(theirs.fileno()), PADDING, *modules],
                cwd=ROOT,
                stdin=subprocess.DEVNULL,
                stdout=subprocess.DEVNULL,
                pass_fds=[theirs.fileno()],
            )
        atexit.register(self._close)

    def _close(self) -> None:
        """Wait for the server, so that `time` counts the CPU time of its children."""
        self._channel.shutdown(socket.SHUT_RDWR)
        self._channel.close()
        self._process.wait()

    def ask(self, request: Mapping[str, object], streams: Sequence[int] = ()) -> int:
        """Send a request and return the answer, which is a process id or an exit status."""
        with self._lock:
            socket.send_fds(self._channel, [json.dumps(request).encode()], streams)
            try:
                answer = self._channel.recv(32)
            except BaseException:
                # After a test's timeout, the next request would get the answer to this one.
                _server.cache_clear()
                raise
        assert answer, f"the fork server has exited with status {self._process.wait()}"
        return int(answer)


@cache
def _server(modules: tuple[str, ...], nodeid: int) -> Server:
    return Server(modules)


class Forked(subprocess.Popen):  # type: ignore[type-arg]
    """A child of a fork server. Like a child of this process, it stays a zombie until it is waited for."""

    def __init__(
        self, server: Server, host: Host, run: Path | None, command: Sequence[str], **options: Any
    ) -> None:
        self._server = server
        self._reaping = threading.Lock()
        self._request = {
            "command": command,
            "namespace": host.name,
            "run": run and str(run),
            "environment": dict(options.get("env") or os.environ),
        }
        super().__init__(command, **options)

    def _execute_child(self, *arguments: Any) -> None:
        # Popen passes both ends of stdin, stdout and stderr here, with -1 for a stream that is inherited.
        ends = arguments[10:16]
        streams = [number if end == -1 else end for number, end in enumerate((ends[0], ends[3], ends[5]))]
        self.pid = self._server.ask(self._request, streams)
        self._close_pipe_fds(*ends)  # type: ignore[attr-defined]

    def poll(self) -> int | None:
        return self._status(0)

    def wait(self, timeout: float | None = None) -> int:
        status = self._status(timeout)
        if status is None:
            raise subprocess.TimeoutExpired(self.args, timeout or 0)
        return status

    def _status(self, timeout: float | None) -> int | None:
        with self._reaping:
            if self.returncode is not None:
                return self.returncode
            handle = os.pidfd_open(self.pid)
        try:
            exited = select.poll()
            exited.register(handle, select.POLLIN)
            if exited.poll(None if timeout is None else max(timeout, 0) * 1000):
                with self._reaping:
                    if self.returncode is None:
                        self.returncode = self._server.ask({"reap": self.pid})
        finally:
            os.close(handle)
        return self.returncode
