"""Runs the real `aisctl` and `corosync-quorumtool` on a simulated node.

While a command runs, libais connects to that node's simulated daemon, and the module `time` shows the virtual
clock. Whenever the command waits, the simulation continues. Only the commands in ALLOWED can run, and their
few accesses to files are served from memory.
"""

from __future__ import annotations

import errno
import io
import threading
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, redirect_stderr, redirect_stdout
from itertools import count
from typing import Any, ClassVar, Final, NoReturn, cast
from unittest.mock import patch

from aisexec_ipc.connection import IpcError
from aisexec_ipc.layout import Buffer
from aisexec_ipc.waiting import ThreadWaiter, Waiter
from aisexec_tools.aisctl import main as aisctl
from aisexec_tools.corosync import quorumtool
from aisexec_tools.sim.cluster.machine import EPOCH
from aisexec_tools.sim.operations import files
from aisexec_tools.sim.operations.logbook import Command
from aisexec_tools.sim.operations.machines import ConfiguredNode, Site
from aisexec_tools.sim.programs.program import Pending, Program

ALLOWED: Final = (
    *(f"aisctl {words}" for words in ("status", "maintenance", "service", "config apply", "config rollback")),
    *(f"aisctl node {word}" for word in ("list", "standby", "unstandby", "clear", "what-if", "confirm-off")),
    *(f"aisctl node {word}" for word in ("fence", "add", "remove")),
    *("aisctl state status", "aisctl state go-on", "aisctl lock list", "corosync-quorumtool -e"),
)
"""The commands that need only the daemon. Others run programs, or use the state directory."""

CALL_TIMEOUT: Final = 120.0
"""Seconds after which the operator interrupts a command whose request gets no response."""

WAITER_INTERVAL: Final = 0.25
"""Seconds between the calls of a command's own waiter, as in the real connection."""

FIRST_PID: Final = 500_000


def _for_this_thread(simulated: Callable[..., Any], other: Callable[..., Any]) -> Callable[..., Any]:
    """Return a function that is `simulated` for the calling thread, and `other` for all others.

    A patch holds for the whole process, but only one thread may advance a simulation.
    """
    owner = threading.get_ident()
    return lambda *args, **kwargs: (simulated if threading.get_ident() == owner else other)(*args, **kwargs)


class Hung(BaseException):
    """Unwinds a command that the operator has interrupted."""


class _Process(Program):
    """A command's end of one connection. It passes requests and responses on unchanged."""

    service: ClassVar[str] = "terminal"
    response: bytes | None = None
    has_ended = False

    def answer(self, message: bytes) -> None:
        self.awaited, self.response = None, bytes(message)

    def read(self, timeout_ms: int = 0) -> bytes | None:
        return self.response

    def ended(self, how: str) -> None:
        self.has_ended = True


class _Connection:
    """The part of aisexec_ipc.client.Connection that handles without events need."""

    server_pid = 0
    is_broken = has_unanswered = False
    service = ""
    """No name, so that `close` does not wait: the simulated daemon releases everything at once."""

    def __init__(self, site: Site, node: ConfiguredNode, process: _Process, waiter: Waiter | None) -> None:
        self._site, self._node, self._process = site, node, process
        self.waiter = waiter or ThreadWaiter()
        self._interval = WAITER_INTERVAL if waiter else CALL_TIMEOUT
        self.closed = self.closed_here = False

    def call(self, parts: Sequence[Buffer] | Buffer, **_: object) -> bytes:
        process = self._process
        self.check_usable()
        process.response = None
        whole = parts if isinstance(parts, list | tuple) else [parts]
        process.want(Pending("call", b"".join(cast("Sequence[Buffer]", whole))))
        until = self._site.now + CALL_TIMEOUT
        while not self._site.wait(self._interval, lambda: process.response is not None or process.has_ended):
            if self._site.now + WAITER_INTERVAL > until:
                raise Hung
            self.waiter.response(process, 0)
        response = cast("bytes | None", process.response)
        if response is None:
            raise IpcError(errno.ENOTCONN, "the daemon has closed the connection")
        return response

    def split_payloads(self, *_: object) -> None:
        """Do nothing, because a simulated response is never copied out of a ring."""

    def check_usable(self) -> None:
        if self.closed:
            raise IpcError(errno.EBADF, "the connection is closed")
        if self._process.has_ended:
            raise IpcError(errno.ENOTCONN, "the daemon has closed the connection")

    def close(self) -> None:
        if not self.closed and not self._process.has_ended:
            self._site.do(lambda: self._node.clients.exit(self._process.pid))
        self.closed = self.closed_here = True


class _Keyboard(io.StringIO):
    """A terminal on which every question is answered with yes. The caller has checked that this is true."""

    def isatty(self) -> bool:
        return True

    def readline(self, size: int = -1) -> str:  # type: ignore[override]
        return "yes\n"


def is_allowed(argv: Sequence[str]) -> bool:
    return any(list(argv[: len(command.split())]) == command.split() for command in ALLOWED)


def _refuse(*arguments: object, **_: object) -> NoReturn:
    raise AssertionError(f"a simulated command has tried to use the real machine: {arguments}")


class Terminal:
    """The operator's shell on the machines of a site."""

    def __init__(self, site: Site) -> None:
        self._site = site
        self._pids = count(FIRST_PID)

    def run(self, node: ConfiguredNode, *argv: str, given: Mapping[str, str] = {}) -> Command:
        """Run a command line on a node. `given` has the operator's own files, by path."""
        if not is_allowed(argv):
            raise ValueError(f"the simulator cannot run this command: {' '.join(argv)}")
        site, output, errors = self._site, io.StringIO(), io.StringIO()
        began, main = site.now, aisctl.main if argv[0] == "aisctl" else quorumtool.command
        with self._on(node, given), redirect_stdout(output), redirect_stderr(errors):
            try:
                status = main(argv[1:])
            except Hung:
                status = 130
                errors.write(f"The daemon has not answered within {CALL_TIMEOUT:g} s.")
        command = Command(began, site.now, node.nodeid, argv, status, output.getvalue(), errors.getvalue())
        if argv[1] != "status":
            site.history.logbook.append(command)
            result = f"status {status}: {command.errors.strip()}" if status else "OK"
            site.mark(None, "fault", f"{node.name}$ {' '.join(argv)}: {result}")
        return command

    @contextmanager
    def clock(self) -> Iterator[None]:
        """Make the module `time` use the virtual clock."""
        site = self._site
        with patch.multiple(
            time,
            monotonic=_for_this_thread(lambda: site.now, time.monotonic),
            time=_for_this_thread(lambda: EPOCH + site.now, time.time),
            time_ns=_for_this_thread(lambda: int((EPOCH + site.now) * 1e9), time.time_ns),
            # Rounding must not stop the clock.
            sleep=_for_this_thread(lambda seconds: site.wait(seconds + 1e-6), time.sleep),
        ):
            yield

    @contextmanager
    def _on(self, node: ConfiguredNode, given: Mapping[str, str]) -> Iterator[None]:
        def connect(service: str, *, waiter: Waiter | None = None, **_: object) -> _Connection:
            return self._connect(node, service, waiter)

        def refuse(service: str, **_: object) -> NoReturn:
            raise IpcError(errno.ECONNREFUSED, "only the command's own thread reaches the simulated daemon")

        def open_file(path: str, mode: str) -> io.BytesIO:
            if path not in given:
                raise FileNotFoundError(errno.ENOENT, "No such file or directory", path)
            return io.BytesIO(given[path].encode())

        def read_configuration(path: str, *, replaced: Mapping[str, str | None], **_: object) -> object:
            merged = {**node.texts, **replaced}
            return files.evaluate(
                {name: text for name, text in merged.items() if text is not None}, node.nodeid
            )

        connect_here = _for_this_thread(connect, refuse)
        replacements: dict[str, Any] = {
            "libais._common.handle.connect": connect_here,
            "libais._common.node_probe.connect": connect_here,
            "libais._common.node_probe._probes": {},  # each command is a new process
            "click.open_file": open_file,
            "aisexec.config.load.amf_path": lambda *_: None,
            "aisexec_tools.aisctl.changing.read_configuration": read_configuration,
            # The real function runs fence agents.
            "aisexec_tools.common.amf.fence_commands.check_changed": lambda old, new: [],
            "aisexec_tools.aisctl.membership.own_scripts": lambda texts: [],
            "aisexec_tools.aisctl.membership.default_key_path": lambda: f"{files.DIRECTORY}/authkey",
            "socket.socket.connect": _refuse,
            "subprocess.Popen.__init__": _refuse,
            "sys.stdin": _Keyboard(),
        }
        with ExitStack() as stack:
            for name, replacement in replacements.items():
                stack.enter_context(patch(name, replacement))
            with self.clock():
                yield

    def _connect(self, node: ConfiguredNode, service: str, waiter: Waiter | None) -> _Connection:
        pid, site = next(self._pids), self._site
        if not site.wait(CALL_TIMEOUT, lambda: not (node.up and node.paused)):
            raise Hung
        if not node.up:
            raise IpcError(errno.ECONNREFUSED, "Connection refused")
        done: list[None] = []

        def connect() -> None:
            node.clients.connect(pid, service, _Process)
            node.process.do(lambda: done.append(None))

        site.do(connect)
        site.wait(CALL_TIMEOUT, lambda: bool(done) or not node.up)
        process = node.clients.program(pid)
        if not isinstance(process, _Process):
            raise IpcError(errno.EAGAIN, "the daemon does not admit clients now")
        return _Connection(site, node, process, waiter)
