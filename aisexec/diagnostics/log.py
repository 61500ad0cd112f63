"""Implements the logging section of corosync.conf, with corosync's line formats and subsystem tags.

Log file:        Nov 21 07:06:39.123 [4711] host aisexec notice  [TOTEM ] A new membership ...
Standard error:  Nov 21 07:06:39.123 notice  [TOTEM ] A new membership ...
System log:        [TOTEM ] A new membership ...       (two leading spaces, as in corosync)
"""

from __future__ import annotations

import os
import socket
import sys
import time
from collections import deque
from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Final, NamedTuple, Protocol

from aisexec.config.model import Destinations, Logging
from aisexec.diagnostics.log_outputs import (
    LINE_MAX,
    MONTHS,
    FileOutput,
    Output,
    StderrOutput,
    SyslogOutput,
    is_journal,
)

EMERG, ALERT, CRIT, ERROR, WARNING, NOTICE, INFO, DEBUG, TRACE = range(9)

PRIORITY_NAMES = ("emerg", "alert", "crit", "error", "warning", "notice", "info", "debug", "trace")

FACILITIES = {
    "kern": 0, "user": 1, "mail": 2, "daemon": 3, "auth": 4, "syslog": 5, "lpr": 6, "news": 7,
    "uucp": 8, "cron": 9, "authpriv": 10, "ftp": 11,
    **{f"local{n}": 16 + n for n in range(8)},
}  # fmt: skip


EARLY_RECORDS_MAX: Final = 256
"""The maximum number of lines that are kept for the flight recorder until it has been opened."""


class Recorder(Protocol):
    """Receives every log line, regardless of the outputs' priorities."""

    def record(self, subsystem: str, priority: int, text: str, when: int | None = None) -> None:
        """Record a line without raising or blocking. `when` is in nanoseconds since 1970; default now."""


class LogError(Exception):
    """A log file cannot be opened; `text` says which and why."""

    def __init__(self, path: str, error: OSError) -> None:
        self.text = f"Can't open logfile '{path}' for reason: {error.strerror} ({error.errno})."
        super().__init__(self.text)


class CallSite(NamedTuple):
    """The place in the source that logged a line, for the options fileline and function_name."""

    file: str
    line: int
    function: str


class _Route(NamedTuple):
    """The outputs of one subsystem, and the least important priority that each takes."""

    tag: str
    threshold: int
    file: FileOutput | None
    file_priority: int
    stderr: StderrOutput | None
    syslog: SyslogOutput | None
    syslog_priority: int


class Logger:
    """Writes log lines as the logging section says. log() never raises and never blocks on an output."""

    def __init__(
        self,
        config: Logging,
        ident: str = "aisexec",
        *,
        clock: Callable[[], float] = time.time,
        stderr: int = 2,
        syslog_path: str = "/dev/log",
        hostname: str | None = None,
    ) -> None:
        """Open the log files. The lines for a file that cannot be opened go to syslog, after a warning.

        `ident` is the program's name in the lines, and `clock` returns seconds since the epoch.
        """
        self.ident = ident
        self.hostname = hostname or socket.gethostname()
        self._clock = clock
        self._stderr = StderrOutput(stderr)
        self._stderr_in_journal = is_journal(stderr)
        self._syslog_path = syslog_path
        self._syslog: SyslogOutput | None = None
        self._files: dict[str, FileOutput] = {}
        self._retiring: list[FileOutput] = []
        """The files of earlier configurations whose last lines are still being written."""
        self._threaded = False
        self._second = -1
        self._second_text = ""
        self._recorder: Recorder | None = None
        self._early: deque[tuple[str, int, str, int]] | None = deque(maxlen=EARLY_RECORDS_MAX)
        self._config = config
        self.reconfigure(config)

    def reconfigure(self, config: Logging) -> None:
        """Apply a new logging section. Raise LogError and keep the old one if a new file cannot be opened."""
        files, failures = self._open_files(config)
        self._retiring = [file for file in self._retiring if file.is_retiring]
        for path, file in self._files.items():
            if path not in files:
                file.retire()
                self._retiring.append(file)
        facility = FACILITIES[config.syslog_facility]
        if self._syslog is None or self._syslog.facility != facility:
            if self._syslog is not None:
                self._syslog.close()
            self._syslog = SyslogOutput(self.ident, facility, self._syslog_path)
        self._config = config
        self._files = files
        self._routes: dict[str, _Route] = {}
        for failure in failures:
            self.log("MAIN", WARNING, f"{failure.text} Its lines go to syslog until a reload can open it.")

    def log(self, subsystem: str, priority: int, text: str, site: CallSite | None = None) -> None:
        """Log a line for a subsystem, such as CPG. `priority` is 0 (emerg) to 7 (debug), or 8 (trace)."""
        if self._recorder is not None:
            self._recorder.record(subsystem, priority, text)
        elif self._early is not None:
            self._early.append((subsystem, priority, text, time.time_ns()))
        route = self._routes.get(subsystem) or self._route(subsystem)
        if priority > route.threshold:
            return
        if site is None and (self._config.fileline or self._config.function_name):
            site = caller(2)
        message = f"[{route.tag}] {self._site(site)}{_one_line(text)}"
        name = f"{PRIORITY_NAMES[max(0, min(priority, TRACE))]:<7}"
        stamp = self._stamp()
        if priority <= route.file_priority:
            if route.stderr is not None:
                head = f"{stamp} {name}" if stamp else name
                route.stderr.write(_encode(f"{head} {message}"), priority)
            if route.file is not None:
                # Without a time stamp corosync has no blank before the priority either.
                head = f"[{os.getpid()}] {self.hostname} {self.ident}"
                head = f"{stamp} {head} {name}" if stamp else head + name
                route.file.write(_encode(f"{head} {message}"), priority)
        if route.syslog is not None and priority <= route.syslog_priority:
            route.syslog.write(_encode(f"{'  ' if stamp else ' '}{message}"), priority)

    def record_with(self, recorder: Recorder | None) -> None:
        """Pass every line, including those logged so far, to a flight recorder as well. None stops that."""
        self._recorder = recorder
        early, self._early = self._early, None
        if recorder is not None:
            for line in early or ():
                recorder.record(*line)

    def start_thread(self) -> None:
        """Write the files from threads from now on. Call this after the last fork."""
        self._threaded = True
        for file in self._files.values():
            file.start_thread()

    def reopen(self) -> bool:
        """Reopen the log files after rotation. Return False if one failed; its old file stays in use."""
        opened = True
        for path, file in self._files.items():
            try:
                file.reopen()
            except OSError as error:
                opened = False
                text = f"Unable to reopen log file {path}: {error.strerror}"
                self.log("MAIN", WARNING, f"{text}. Check its permissions and the free disk space")
        if self._files.keys() != _paths(self._config):
            self.reconfigure(self._config)
        return opened and self._files.keys() == _paths(self._config)

    @property
    def lost(self) -> Mapping[str, int]:
        """The number of lines lost so far for each output: stderr, syslog and each file's path."""
        outputs: dict[str, Output] = {"stderr": self._stderr, **self._files}
        if self._syslog is not None:
            outputs["syslog"] = self._syslog
        return {name: output.lost for name, output in outputs.items()}

    def close(self) -> None:
        """Write the pending lines and close the files."""
        for file in (*self._files.values(), *(file for file in self._retiring if file.is_retiring)):
            file.close()
        self._files = {}
        self._retiring = []
        self._routes = {}
        self._config = Logging(replace(self._config.default, to_logfile=False))
        if self._syslog is not None:
            self._syslog.close()

    def _open_files(self, config: Logging) -> tuple[dict[str, FileOutput], list[LogError]]:
        """Return the open files and the errors of the others. Raise the error of a newly named file."""
        files: dict[str, FileOutput] = {}
        failures: list[LogError] = []
        for path in sorted(_paths(config)):
            try:
                files[path] = self._files.get(path) or FileOutput(path)
            except OSError as error:
                failures.append(LogError(path, error))
                if path not in _paths(self._config):
                    for opened in files.keys() - self._files.keys():
                        files[opened].close()
                    raise failures[-1] from None
        for file in files.values() if self._threaded else ():
            file.start_thread()
        return files, failures

    def _route(self, subsystem: str) -> _Route:
        to = self._config.subsystems.get(subsystem.strip().upper(), self._config.default)
        file = self._files.get(to.logfile) if to.to_logfile and to.logfile else None
        if to.to_logfile and to.logfile and file is None and not to.to_syslog:
            to = replace(to, to_syslog=True, syslog_priority=to.logfile_priority)
        # A line that also goes to syslog would appear twice in systemd's journal.
        stderr = self._stderr if to.to_stderr and not (to.to_syslog and self._stderr_in_journal) else None
        syslog = self._syslog if to.to_syslog else None
        route = _Route(
            f"{subsystem[:6]:<6}", _threshold(to, file, stderr, syslog), file, to.logfile_priority,
            stderr, syslog, to.syslog_priority,
        )  # fmt: skip
        if len(self._routes) < 64:  # as many subsystems as there can be services
            self._routes[subsystem] = route
        return route

    def _stamp(self) -> str:
        style = self._config.timestamp
        if style == "off":
            return ""
        now = self._clock()
        second = int(now)
        if second != self._second:
            t = time.localtime(second)
            clock = f"{t.tm_hour:02}:{t.tm_min:02}:{t.tm_sec:02}"
            self._second_text = f"{MONTHS[t.tm_mon - 1]} {t.tm_mday:02} {clock}"
            self._second = second
        fraction = f".{int((now - second) * 1000):03}" if style == "hires" else ""
        return self._second_text + fraction

    def _site(self, site: CallSite | None) -> str:
        if site is None:
            return ""
        if self._config.fileline and self._config.function_name:
            return f"{site.file}:{site.function}:{site.line} "
        if self._config.fileline:
            return f"{site.file}:{site.line} "
        return f"{site.function} " if self._config.function_name else ""


def _paths(config: Logging) -> set[str]:
    parts = (config.default, *config.subsystems.values())
    return {part.logfile for part in parts if part.to_logfile and part.logfile}


def caller(depth: int = 1) -> CallSite:
    """Return the call site `depth` frames above this function."""
    frame = sys._getframe(depth)
    code = frame.f_code
    return CallSite(os.path.basename(code.co_filename), frame.f_lineno, code.co_name)


def _threshold(
    to: Destinations,
    file: FileOutput | None,
    stderr: StderrOutput | None,
    syslog: SyslogOutput | None,
) -> int:
    priorities = [to.logfile_priority] if file is not None or stderr is not None else []
    if syslog is not None:
        priorities.append(to.syslog_priority)
    return max(priorities, default=-1)


def _one_line(text: str) -> str:
    """Escape unprintable characters, so that a message cannot forge a line or control a terminal."""
    text = text.rstrip("\n")
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() else c.encode("unicode_escape").decode("ascii") for c in text)


def _encode(line: str) -> bytes:
    return line.encode("utf-8", "backslashreplace")[:LINE_MAX]
