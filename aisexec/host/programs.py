"""The executive's connection to the guard, which is started before memory is locked and never blocks it.

If the guard dies, its replacement first stops what it left running, and services get `Clean`. A guard that
still runs what a previous executive started is re-adopted, and services get `Resumed`.
"""

from __future__ import annotations

import signal
import socket
import subprocess
import time
from collections.abc import Callable, Sequence
from contextlib import suppress
from typing import Final, Protocol

from aisexec.config.types.cluster import DLM_AGENT
from aisexec.config.types.wrappers import URL_CHECKER_FALLBACK, without_wrappers
from aisexec.host.guard_files import NoteFile, name_of, record_of
from aisexec.host.kept_clients import KeptClients
from aisexec.host.watchers import READ, WRITE, Loop
from aisexec.services.base.guard_requests import GuardRequests, disk_event
from aisexec.services.base.programs import Command, GuardLost, ProgramEvent, Resumed
from aisexec.totem.types import LOG_DEBUG, LOG_NOTICE, LOG_WARNING
from aisexec.version import VERSION
from aisexec_guard import protocol
from aisexec_guard.codec import decode_report, encode, release_with_leftovers
from aisexec_guard.kernel.executives import find_guard
from aisexec_guard.kernel.handles import ProcessHandle
from aisexec_guard.launch import AGENTS_COMMANDS, build, launch, launch_or
from aisexec_guard.protocol import LINE_MAX, NOTIFIER, STOPPER, UNMOUNTER, Request

ANSWER_TIMEOUT: Final = 5.0
"""A guard that does not answer for this many seconds is considered hung and is replaced within the lease.

A longer token timeout extends this, because it says how long a process on this machine may stall.
"""

STARTUP_TIMEOUT: Final = 30.0
"""The answer timeout in seconds for a new guard, which first stops what its predecessor left running."""

RECALL_TIMEOUT: Final = 2.0
"""The seconds that a daemon waits for the guard to accept what it hands over, or to give it back."""

STALL: Final = 2.0
"""After this many seconds between two renewals, the guard may not have been scheduled either."""

RESTART_DELAY: Final = 1.0
"""The seconds before the next attempt if a guard cannot be started or dies before it is ready."""

GONE_POLL: Final = 0.01
"""The seconds between checks whether a killed guard has exited."""

SHUTDOWN_TIMEOUT: Final = 15.0
"""The seconds that a clean shutdown waits for the guard to stop all processes."""

HANGS: Final = "is not responding"

Log = Callable[[int, str], object]


class Process(Protocol):
    """The process that supervises the guard; a subset of subprocess.Popen."""

    pid: int

    def poll(self) -> int | None: ...
    def wait(self, timeout: float) -> int: ...
    def send_signal(self, number: int) -> object: ...


class AdoptedProcess(ProcessHandle):
    """A `Process` that a previous executive started."""

    def poll(self) -> int | None:
        """Return None while the process is running, and 0 once it has exited."""
        return 0 if self.has_exited() else None

    def wait(self, timeout: float) -> int:
        """Wait for the process to exit, or raise subprocess.TimeoutExpired."""
        if not self.has_exited(timeout):
            raise subprocess.TimeoutExpired("aisexec-guard", timeout)
        return 0


class GuardedPrograms(GuardRequests):
    """Implements aisexec.services.base.programs.Programs by sending requests to the guard."""

    def __init__(
        self, state_dir: str, log: Log, clock: Callable[[], float] = time.monotonic, *, detaches: bool = False
    ) -> None:
        """Re-adopt or start the guard for `state_dir`, which no other executive on this machine uses.

        With `detaches`, a new guard does not inherit this process's standard output and error.
        """
        super().__init__()
        self._output = subprocess.DEVNULL if detaches else None
        self._name = name_of(state_dir)
        self._record = record_of(state_dir)
        self._log = log
        self.token_timeout: Callable[[], float] = lambda: 0.0
        """Returns the seconds of `totem.token`, which a reload can change."""
        self._clock = clock
        self._loop: Loop | None = None
        self._deliver: Callable[[ProgramEvent], object] = lambda event: None
        self._clients: KeptClients | None = None
        self._lease = float("-inf")
        self._slept = _slept(clock)
        self._closing = self._outlives = False
        self._lost_because = ""
        """Why the previous guard was lost."""
        self._logged: set[str] = set()
        """The warnings since a guard was last ready. Each is logged once, however many attempts fail."""
        self._renewed_at = float("-inf")
        self._is_late = False
        self.handed_over = ""
        """What the previous executive has left with the guard."""
        self._reset()
        self._note = NoteFile(state_dir)
        is_readopted = self._readopt()
        release = self._release if is_readopted else self._recorded_release()
        if release != VERSION:  # another release may have ignored the note
            self._note.remove()
        if not is_readopted:
            self._start()

    def _recorded_release(self) -> str:
        """Return the release of a guard that has exited without stopping everything, or else ""."""
        try:
            return release_with_leftovers(self._record.read_bytes())
        except OSError:
            return ""

    def _reset(self) -> None:
        self._ready = self._writing = self._was_heard = self._has_inherited_lease = False
        self._allowed_pause = protocol.AllowPause(0.0)
        self._incoming = b""
        self._unsent = bytearray()
        self._unstopped: list[protocol.Held] = []
        self._held: list[protocol.Held] = []
        self._unanswered: float | None = None
        """When the oldest unanswered lease renewal was sent to the guard."""

    def _readopt(self) -> bool:
        """Connect to the guard that a previous executive left running. Return False if there is none."""
        found = find_guard(self._record)
        if found is None:
            return False
        self._socket, pid = found
        try:
            self._process: Process = AdoptedProcess(pid)
        except OSError:
            self._socket.close()
            return False
        recalled = self._recall()
        self.handed_over, self._release, self._is_late = recalled.text, recalled.release, recalled.is_late
        if not recalled.is_busy:  # it has only waited for this executive, and may be of an older release
            self._socket.close()
            return False
        self._socket.setblocking(False)
        return True

    def _recall(self) -> protocol.Recalled:
        """Wait for the guard's reply to Recall. The reports that precede it are handled after `connect`."""
        deadline, read = time.monotonic() + RECALL_TIMEOUT, 0
        with suppress(OSError, ValueError):  # the loop will find out what is wrong with the guard
            self._socket.sendall(encode(protocol.Recall()))
            while (left := deadline - time.monotonic()) > 0:
                self._socket.settimeout(left)
                if not (data := self._socket.recv(LINE_MAX)):
                    break
                self._incoming += data
                lines = self._incoming.split(b"\n")[read:-1]
                read += len(lines)
                for report in map(decode_report, lines):
                    if isinstance(report, protocol.Recalled):
                        return report
        return protocol.Recalled("", "", is_busy=True, is_late=True)

    def _start(self) -> None:
        """Start a new guard. May raise OSError."""
        self._reset()
        self._release = VERSION
        self._socket, other = socket.socketpair()
        self._socket.setblocking(False)
        with other:
            self._process = subprocess.Popen(
                launch("main", other.fileno(), self._name, self._record, VERSION),
                pass_fds=[other.fileno()],
                stdin=subprocess.DEVNULL,
                stdout=self._output,
                stderr=self._output,
                cwd="/",
                start_new_session=True,  # Ctrl-C in a terminal is for the executive
            )

    def connect(self, loop: Loop, deliver: Callable[[ProgramEvent], object]) -> None:
        """Pass the guard's events to `deliver` from now on."""
        self._loop, self._deliver = loop, deliver
        prefix = str(self._record.with_suffix(""))
        self._clients = KeptClients(loop, self._clock, prefix, super().run, self.unwatch, deliver)
        self._watch()
        if self._incoming:
            self._later(0.0, self._handle_lines)

    def _watch(self) -> None:
        assert self._loop is not None
        self._reader = self._loop.io(self._socket.fileno(), READ)
        self._writer = self._loop.io(self._socket.fileno(), WRITE)
        self._reader.start(self._receive)
        self._send(protocol.ReportCauses())
        guard = self._process

        def look() -> None:
            if guard is not self._process or self._ready or self._closing:
                return
            was_heard, self._was_heard = self._was_heard, False
            if was_heard:  # it is running a slow stop action
                self._later(STARTUP_TIMEOUT, look)
            else:
                self._lost(HANGS)

        self._later(STARTUP_TIMEOUT, look)

    def close(self) -> None:
        """Disconnect from the guard, which stops all processes, except after leave_running()."""
        self._closing = True
        if not self._leaves_running:
            self._send(protocol.Lease(self._lease))
        if self._has_handed_over:
            with suppress(OSError):
                self._socket.settimeout(RECALL_TIMEOUT)
                self._socket.sendall(self._unsent)
        self._disconnect()
        if self._leaves_running or self._has_handed_over:
            return
        try:
            self._process.wait(SHUTDOWN_TIMEOUT)
            if not self._recorded_release():
                self._note.remove()
        except subprocess.TimeoutExpired:
            self._log(LOG_WARNING, f"The guard (process {self._process.pid}) is still stopping services.")

    def _disconnect(self) -> None:
        if self._loop is not None:
            for watcher in (self._reader, self._writer):
                watcher.stop()
                watcher.close()
        self._socket.close()
        self._end_clients()

    def _end_clients(self) -> None:
        if self._clients is not None:
            self._clients.clear()

    def write_note(self, content: bytes) -> None:
        self._note.write(content)

    def read_note(self) -> bytes:
        return self._note.read()

    # Requests to the guard.

    def run(self, number: int, component: str, command: Command, timeout: float) -> None:
        if command.last_line and self._release == VERSION and self._clients is not None:
            self._clients.ask(number, component, command, timeout)
        else:
            super().run(number, component, command, timeout)

    def _send(self, request: Request) -> None:
        if self._socket.fileno() >= 0:  # otherwise the next guard will report Clean
            self._unsent += encode(request)
            if not self._writing:
                self._flush()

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
            return  # the reader will notice the closed socket
        if self._writing:
            self._writing = False
            self._writer.stop()

    # Reports from the guard.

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
        self._incoming += data
        self._handle_lines()

    def _handle_lines(self) -> None:
        *lines, self._incoming = self._incoming.split(b"\n")
        for line in lines:
            self._handle(decode_report(line))

    def _handle(self, report: protocol.Report) -> None:
        if isinstance(report, protocol.Notice) and (cleared := disk_event(report)):
            self._deliver(cleared)
            return
        if isinstance(report, protocol.Notice):
            # An older guard rejects newer requests, which is harmless because nothing waits for its answer.
            priority = LOG_DEBUG if report.is_rejection else LOG_NOTICE
            self._log(priority, _readable(report.text))
            return
        self._unanswered = None
        if isinstance(report, protocol.Alive):
            self._was_heard = True
            self._on_alive(self._deliver)
            return
        if isinstance(report, protocol.Recalled):  # after an upgrade, or too late for its text to count
            self._on_recalled(report)
            return
        if isinstance(report, protocol.Ran) and self._clients is not None and self._clients.on_ran(report):
            return
        if isinstance(report, protocol.Held):
            self._held.append(report)
            return
        if isinstance(report, protocol.AllHeld):
            self._resume(report)
            return
        if isinstance(report, protocol.Clean):
            self._ready, self._has_inherited_lease = True, False
            self._logged.clear()
            self._end_clients()
            self._send(protocol.Heard())
            self._send(protocol.Lease(self._lease, self._outlives))
            why, self._lost_because = self._lost_because, ""
            report = protocol.Clean(why or report.reason)
        if isinstance(report, protocol.StopFailed):
            self._unstopped, self._held = self._held, []
        if isinstance(report, protocol.Stopped | protocol.StopFailed):
            report = report._replace(problem=_readable(report.problem))
        self._deliver(report)

    def _resume(self, report: protocol.AllHeld) -> None:
        if report.version != protocol.VERSION:  # the next guard waits until this one has stopped all
            self._lost("has an incompatible version")
            return
        self._ready, self._has_inherited_lease = True, self._renewed_at == float("-inf")
        held, self._held = tuple(self._held), []
        pid = self._process.pid
        self._log(LOG_NOTICE, f"Reconnected to the guard (process {pid}), which runs {len(held)} components")
        self._send(protocol.Upgrade(launch("main"), VERSION, build()))
        self._deliver(Resumed(held, self._is_late))

    def _lost(self, why: str) -> None:
        if self._socket.fileno() < 0:  # this guard is already being replaced
            return
        pid = self._process.pid
        self._warn_once(
            why, f"The guard (process {pid}) {why}: starting a new one, which stops its processes."
        )
        self._lost_because = f"the guard {why}"
        self._disconnect()
        self._process.send_signal(signal.SIGQUIT)  # makes it kill the guard, whose shims kill the rest
        if self._ready:  # not from here, because a service's own request may have led to this
            self._deliver_soon(GuardLost())
        self._later(GONE_POLL if self._ready else RESTART_DELAY, self._replace)

    def _warn_once(self, kind: str, text: str) -> None:
        if kind not in self._logged:
            self._logged.add(kind)
            self._log(LOG_WARNING, text)

    def _replace(self) -> None:
        if self._closing:
            return
        if self._process.poll() is None:
            self._later(GONE_POLL, self._replace)
            return
        try:
            self._start()
        except OSError as error:
            self._warn_once(str(error.errno), f"Cannot start the guard: {error.strerror}; retrying")
            self._later(RESTART_DELAY, self._replace)
        else:
            self._watch()

    def _later(self, seconds: float, callback: Callable[[], object]) -> None:
        assert self._loop is not None
        self._loop.timer(seconds).start(callback)

    def _deliver_soon(self, event: ProgramEvent) -> None:
        self._later(0.0, lambda: self._deliver(event))

    def _warn(self, text: str) -> None:
        self._log(LOG_WARNING, text)

    def _installed(self, argv: Sequence[str]) -> list[str]:
        if tuple(argv) == (NOTIFIER,):
            return launch("notifier")
        if tuple(argv[:1]) == (STOPPER,):
            return launch("stopper", *argv[1:])
        if tuple(argv[:1]) == (protocol.PINGER,):
            return launch("pinger", *argv[1:])
        if tuple(argv[:1]) == (protocol.URL_CHECKER,):
            return launch_or((*URL_CHECKER_FALLBACK, *argv[1:]), "url_checker", *argv[1:])
        if tuple(argv[:1]) == (UNMOUNTER,):
            return launch("unmounter", *argv[1:])
        return [str(AGENTS_COMMANDS / "aisexec-dlm") if word == DLM_AGENT else word for word in argv]

    @property
    def unstopped(self) -> list[str]:
        return [held.component for held in self._unstopped]

    def lease(self, until: float, *, outlives: bool = False) -> None:
        self._outlives, self._has_inherited_lease = outlives, False
        # Use the previous offset: `until` may date from before a suspend, whose duration must count.
        slept, self._slept = self._slept, _slept(self._clock)
        self._lease = until + slept
        now = self._clock()
        if self._unanswered is not None and now - self._renewed_at > STALL:
            self._unanswered = now
        self._renewed_at = now
        timeout = max(ANSWER_TIMEOUT if self._ready else STARTUP_TIMEOUT, self.token_timeout())
        if self._unanswered is not None and now - self._unanswered > timeout:
            self._lost(HANGS)
        elif self._socket.fileno() >= 0:
            self._unanswered = self._unanswered or now
            self._send(protocol.Lease(self._lease, outlives))


def _slept(clock: Callable[[], float]) -> float:
    """Return how far the guard's clock, which counts time spent suspended, is ahead of the executive's."""
    return time.clock_gettime(time.CLOCK_BOOTTIME) - clock()


def _readable(text: str) -> str:
    """Return a text from the guard with the commands as amf.conf has them."""
    if "aisexec_guard.stopper" in text:
        text = text.replace(" ".join(launch("stopper", "")), "")
    return without_wrappers(text)
