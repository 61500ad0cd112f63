"""The guard, as the executive has it: started before memory is locked, and talked to without waiting.

If it dies, the next one first ends what it has left; services are told by `Clean`.  A guard that holds what
an executive before this one has started is taken on; services are told by `Resumed`.
"""

from __future__ import annotations

import os
import select
import signal
import socket
import subprocess
import time
from collections.abc import Callable
from contextlib import suppress
from typing import Final, Protocol

from aisexec.host.guard_files import name_of, record_of
from aisexec.services.programs import Command, Mount, ProgramEvent, Resumed
from aisexec.totem.types import LOG_DEBUG, LOG_NOTICE, LOG_WARNING
from aisexec_guard import protocol
from aisexec_guard.executives import find_guard
from aisexec_guard.launch import launch
from aisexec_guard.lines import decode_report, encode
from aisexec_guard.protocol import LINE_MAX, NOT_UNDERSTOOD, Request

ANSWER_TIME: Final = 5.0
"""Seconds without an answer: then the guard hangs, and is replaced, while the lease still holds."""

BEGINNING_TIME: Final = 30.0
"""The same for a guard that has just been started: it first ends what the one before has left."""

START_AGAIN: Final = 1.0
"""Seconds between attempts, if a guard dies before it can do anything."""

GONE_POLL: Final = 0.01
"""Seconds between looks whether a killed guard has gone."""

LEAVE_TIME: Final = 15.0
"""Seconds for the guard to end everything when the executive ends in good order."""

HANGS: Final = "does not answer"

NOT_EXECUTED: Final = 127
"""The exit status that shells give."""

READ: Final = 1
WRITE: Final = 2

Log = Callable[[int, str], object]


class Watcher(Protocol):
    """Of the gevent loop."""

    def start(self, callback: Callable[[], object]) -> None: ...
    def stop(self) -> None: ...
    def close(self) -> None: ...


class Loop(Protocol):
    """The gevent loop."""

    def io(self, fd: int, events: int) -> Watcher: ...
    def timer(self, after: float) -> Watcher: ...


class Process(Protocol):
    """That waits for the guard."""

    pid: int

    def poll(self) -> int | None: ...
    def wait(self, timeout: float) -> int: ...
    def send_signal(self, number: int) -> None: ...


class OthersProcess:
    """The same, started by an executive before this one."""

    def __init__(self, pid: int) -> None:
        """Raises OSError when it has ended."""
        self.pid = pid
        self._fd = os.pidfd_open(pid)
        self._end = select.poll()
        self._end.register(self._fd, select.POLLIN)

    def poll(self) -> int | None:
        """None as long as it lives."""
        return 0 if self._end.poll(0) else None

    def wait(self, timeout: float) -> int:
        """Raises subprocess.TimeoutExpired."""
        if not self._end.poll(1000 * timeout):
            raise subprocess.TimeoutExpired("aisexec-guard", timeout)
        return 0

    def send_signal(self, number: int) -> None:
        """If it lives."""
        with suppress(ProcessLookupError):
            signal.pidfd_send_signal(self._fd, number)


class GuardedPrograms:
    """aisexec.services.programs.Programs."""

    def __init__(self, state_dir: str, log: Log, clock: Callable[[], float] = time.monotonic) -> None:
        """Starts the guard.  state_dir: no other executive on this machine has it."""
        self._name = name_of(state_dir)
        self._record = record_of(state_dir)
        self._log = log
        self._clock = clock
        self._loop: Loop | None = None
        self._deliver: Callable[[ProgramEvent], object] = lambda event: None
        self._watchers: list[Watcher] = []
        self._lease = float("-inf")
        self._slept = _slept(clock)
        self._closing = self._leaves_running = self._outlives = False
        self._lost_because = ""
        """Why the guard before this one is gone."""
        self._begin_anew()
        if not self._take_on():
            self._start()

    def _begin_anew(self) -> None:
        self._useful = self._writing = False
        self._incoming = b""
        self._unsent = bytearray()
        self._held: list[protocol.Held] = []
        self._unanswered: float | None = None
        """When the guard was first told of a lease without answering."""

    def _take_on(self) -> bool:
        """The guard that an executive before this one has left."""
        found = find_guard(self._record)
        if found is None:
            return False
        self._socket, pid = found
        try:
            self._process: Process = OthersProcess(pid)
        except OSError:
            self._socket.close()
            return False
        self._socket.setblocking(False)
        return True

    def _start(self) -> None:
        """Raises OSError."""
        self._begin_anew()
        self._socket, other = socket.socketpair()
        self._socket.setblocking(False)
        with other:
            self._process = subprocess.Popen(
                launch("main", other.fileno(), self._name, self._record),
                pass_fds=[other.fileno()],
                stdin=subprocess.DEVNULL,
                cwd="/",
                start_new_session=True,  # Ctrl-C in a terminal is for the executive
            )

    def connect(self, loop: Loop, deliver: Callable[[ProgramEvent], object]) -> None:
        """From now on services can be told."""
        self._loop, self._deliver = loop, deliver
        self._watch()

    def _watch(self) -> None:
        assert self._loop is not None
        self._reader = self._loop.io(self._socket.fileno(), READ)
        self._writer = self._loop.io(self._socket.fileno(), WRITE)
        self._reader.start(self._receive)
        guard = self._process

        def look() -> None:
            if guard is self._process and not (self._useful or self._closing):
                self._lost(HANGS)

        self._later(BEGINNING_TIME, look)

    def close(self) -> None:
        """At the end: the guard ends everything, and then itself, unless that is to go on."""
        self._closing = True
        if not self._leaves_running:
            self._say(protocol.Lease(self._lease))
        self._disconnect()
        if self._leaves_running:
            return
        try:
            self._process.wait(LEAVE_TIME)
        except subprocess.TimeoutExpired:
            self._log(LOG_WARNING, f"The guard (process {self._process.pid}) is still ending programs.")

    def _disconnect(self) -> None:
        if self._loop is not None:
            for watcher in (self._reader, self._writer):
                watcher.stop()
                watcher.close()
        self._socket.close()

    # To the guard.

    def _say(self, request: Request) -> None:
        if self._socket.fileno() >= 0:  # else Clean comes from the next one
            self._unsent += encode(request)
            if not self._writing:
                self._flush()

    def _begin(self, request: Request, failed: Callable[[str], ProgramEvent]) -> None:
        try:
            self._say(request)
        except ValueError as error:
            event = failed(f"command and environment are too long: {error}")
            self._later(0.0, lambda: self._deliver(event))

    def _flush(self) -> None:
        try:
            while self._unsent:
                del self._unsent[: self._socket.send(self._unsent)]
        except BlockingIOError:
            if not self._writing and self._loop is not None:
                self._writing = True
                self._writer.start(self._flush)
            return
        except OSError:
            return  # the reader sees it, too
        if self._writing:
            self._writing = False
            self._writer.stop()

    # From the guard.

    def _receive(self) -> None:
        try:
            data = self._socket.recv(LINE_MAX)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not data:
            self._lost("has died")
            return
        *lines, self._incoming = (self._incoming + data).split(b"\n")
        for line in lines:
            self._handle(decode_report(line))

    def _handle(self, report: protocol.Report) -> None:
        if isinstance(report, protocol.Notice):
            # One of an older version does not know WatchUnit, which nobody waits for.
            self._log(LOG_DEBUG if NOT_UNDERSTOOD in report.text else LOG_NOTICE, report.text)
            return
        self._unanswered = None
        if isinstance(report, protocol.Alive):
            return
        if isinstance(report, protocol.Held):
            self._held.append(report)
            return
        if isinstance(report, protocol.AllHeld):
            self._resume(report)
            return
        if isinstance(report, protocol.Clean):
            self._useful = True
            self._say(protocol.Heard())
            self._say(protocol.Lease(self._lease, self._outlives))
            why, self._lost_because = self._lost_because, ""
            report = protocol.Clean(why or report.reason)
        self._deliver(report)

    def _resume(self, report: protocol.AllHeld) -> None:
        if report.version != protocol.VERSION:  # the next one waits until this one has ended everything
            self._lost("is of another version")
            return
        self._useful = True
        held, self._held = tuple(self._held), []
        self._log(LOG_NOTICE, f"The guard (process {self._process.pid}) goes on, with {len(held)} components")
        self._deliver(Resumed(held))

    def _lost(self, why: str) -> None:
        self._log(
            LOG_WARNING, f"The guard (process {self._process.pid}) {why}: the next one ends its programs."
        )
        self._lost_because = f"the guard {why}"
        self._disconnect()
        self._process.send_signal(signal.SIGQUIT)  # it ends what was below the guard
        self._later(GONE_POLL if self._useful else START_AGAIN, self._replace)

    def _replace(self) -> None:
        if self._closing:
            return
        if self._process.poll() is None:
            self._later(GONE_POLL, self._replace)
            return
        try:
            self._start()
        except OSError as error:
            self._log(LOG_WARNING, f"No guard can be started: {error.strerror}")
            self._later(START_AGAIN, self._replace)
        else:
            self._watch()

    def _later(self, seconds: float, callback: Callable[[], object]) -> None:
        assert self._loop is not None
        self._loop.timer(seconds).start(callback)

    # See Programs.

    def run(self, number: int, component: str, command: Command, timeout: float) -> None:
        """See Programs."""
        how = timeout, command.keeps, command.leased
        request = protocol.Run(
            number, component, *_parts(command), *how, *_identity(command), command.input, command.last
        )
        self._begin(request, lambda problem: protocol.Ran(number, NOT_EXECUTED, False, problem))

    def start(self, number: int, component: str, command: Command) -> None:
        """See Programs."""
        request = protocol.Start(number, component, *_parts(command), *_identity(command))
        self._begin(request, lambda problem: protocol.Started(number, problem))

    def stop(self, number: int, component: str, timeout: float, *, asked: bool = False) -> None:
        """See Programs."""
        self._say(protocol.Stop(number, component, timeout, asked))

    def watch(self, number: int, component: str, pid: int, depth: int) -> None:
        """See Programs."""
        self._say(protocol.Watch(number, component, pid, depth))

    def watch_unit(self, number: int, component: str, unit: str) -> None:
        """See Programs."""
        self._say(protocol.WatchUnit(number, component, unit))

    def unwatch(self, number: int) -> None:
        """See Programs."""
        self._say(protocol.Unwatch(number))

    def add_address(self, number: int, component: str, address: str, device: str) -> None:
        """See Programs."""
        self._say(protocol.AddAddress(number, component, address, device))

    def remove_address(self, number: int, component: str, address: str) -> None:
        """See Programs."""
        self._say(protocol.RemoveAddress(number, component, address))

    def mount(self, number: int, component: str, mount: Mount, timeout: float) -> None:
        """See Programs."""
        self._say(protocol.Mount(number, component, *mount, timeout))

    def unmount(self, number: int, component: str, directory: str, timeout: float) -> None:
        """See Programs."""
        self._say(protocol.Unmount(number, component, directory, timeout))

    def announce(self) -> None:
        """See Programs."""
        self._say(protocol.Announce())

    def keep(self, component: str, key: str) -> None:
        """See Programs."""
        self._say(protocol.Keep(component, key))

    def leave_running(self) -> None:
        """See Programs."""
        self._leaves_running = True

    def lease(self, until: float, *, outlives: bool = False) -> None:
        """See Programs."""
        self._outlives = outlives
        # If the computer has just slept, `until` may come from before: the time that it slept counts.
        slept, self._slept = self._slept, _slept(self._clock)
        self._lease = until + slept
        now = self._clock()
        patience = ANSWER_TIME if self._useful else BEGINNING_TIME
        if self._unanswered is not None and now - self._unanswered > patience:
            self._lost(HANGS)
        elif self._socket.fileno() >= 0:
            self._unanswered = self._unanswered or now
            self._say(protocol.Lease(self._lease, outlives))


def _slept(clock: Callable[[], float]) -> float:
    """By how much the guard's clock is ahead of the executive's."""
    return time.clock_gettime(time.CLOCK_BOOTTIME) - clock()


def _parts(command: Command) -> tuple[list[str], dict[str, str], list[str]]:
    return list(command.argv), dict(command.env), list(command.ending)


def _identity(command: Command) -> tuple[str, str, dict[str, list[int]]]:
    return command.user, command.directory, {name: [soft, hard] for name, soft, hard in command.limits}
