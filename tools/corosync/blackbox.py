"""corosync-blackbox: print the flight recording, which holds the latest log records including trace level.

Like corosync's script, it asks the daemon to dump its recording and prints the file. If no daemon is running,
it prints the recording that the last one left.
"""

from __future__ import annotations

import argparse
import os
import sys
import time
from collections.abc import Iterator
from datetime import UTC, datetime

from aisexec.config.load import load
from aisexec_ipc.blackbox import BlackboxError, Record, Recording, read_recording, ring_path
from aisexec_tools.corosync import console
from aisexec_tools.corosync.console import EXIT_FAILURE, EXIT_SUCCESS, Failure
from libais import cmap
from libais.errors import CsException, LibraryError, NotExistError, TryAgainError

DUMP_STATE = "runtime.blackbox.dump_state"
DUMP_FLIGHT_DATA = "runtime.blackbox.dump_flight_data"
STATE_DIR = "system.state_dir"
DEFAULT_STATE_DIR = "/var/lib/corosync"
NEWEST = "fdata"
FILE_SIZE_MAX = 300 * 1024 * 1024
"""Maximum bytes read from a file. corosync's recording has 8 MB."""

TIMEOUT = 5.0
"""Seconds to wait for the daemon to respond, and to write its dump."""

PRIORITIES = ("emerg", "alert", "crit", "error", "warning", "notice", "info", "debug", "trace")

SUBSYSTEMS = {
    1: "QUORUM", 2: "SYNC", 4: "CMAP", 5: "CPG", 7: "VOTEQ", 8: "MAIN", 9: "QB", 12: "SERV",
    13: "MON", 14: "WD", 15: "TOTEM", 1 << 31: "QB",
}  # fmt: skip
"""Subsystem names by the record tags of Debian's build of corosync 3.1.7."""

DESCRIPTION = (
    "Print the daemon's flight recording: its latest log records, including trace level, whatever the log"
    " settings. Without --file, the running daemon is asked to dump it. If no daemon is running, the"
    " recording of the last one is printed."
)


class Parser(argparse.ArgumentParser):
    """An argument parser that exits with status 1 on a usage error, like the other corosync tools."""

    def error(self, message: str) -> None:  # type: ignore[override]
        raise Failure(f"{self.prog}: {message}")


def main(arguments: list[str] | None = None) -> int:
    """Run corosync-blackbox and return its exit status."""
    return console.run(command, arguments)


def command(arguments: list[str]) -> int:
    """Print the recording and return the exit status. Raise Failure if there is none."""
    parser = Parser("corosync-blackbox", description=DESCRIPTION)
    parser.add_argument(
        "--file", metavar="FILE", help="read this dump, or the shared-memory ring of a crashed daemon"
    )
    parser.add_argument("--json", action="store_true", help="print the records as one JSON document")
    options = parser.parse_args(arguments)
    path = options.file or _fresh_recording()
    recording = read(path)
    if options.json:
        console.print_json(as_json(path, recording))
    else:
        for line in as_text(recording):
            print(line)
    for problem in recording.problems:
        console.print_error(f"{path} is damaged: {problem}")
    return EXIT_FAILURE if recording.problems else EXIT_SUCCESS


def read(path: str) -> Recording:
    """Read and parse a recording. Raise Failure if the file is unreadable or not a recording."""
    try:
        with open(path, "rb") as file:
            return read_recording(file.read(FILE_SIZE_MAX))
    except OSError as error:
        raise Failure(f"Cannot read {path}: {error.strerror}") from None
    except BlackboxError as error:
        raise Failure(f"{path} is not a flight recording: {error}") from None


def _fresh_recording() -> str:
    try:
        with _map() as handle:
            return _dumped(handle)
    except (LibraryError, TryAgainError) as error:
        path = last_recording(_configured_state_dir())
        if path is None:
            text = f"The daemon is not responding, and there is no recording of an earlier run ({error})"
            raise Failure(text) from None
        console.print_error(f"The daemon is not responding. Showing the recording of its last run: {path}")
        return path
    except CsException as error:
        raise Failure(f"Cannot request a dump of the flight recording: {error}") from None


def _map() -> cmap.Handle:
    """Connect to cmap, waiting for a daemon that is still forming its first membership."""
    try:
        return cmap.Handle(connect_timeout=TIMEOUT)
    except TryAgainError:
        return cmap.Handle(connect_timeout=TIMEOUT, retry_for=TIMEOUT)


def _dumped(handle: cmap.Handle) -> str:
    try:
        state_dir = handle.get_string(STATE_DIR)
    except NotExistError:
        state_dir = DEFAULT_STATE_DIR
    path = os.path.join(state_dir, NEWEST)
    before = _identity(path)
    # Only a changed value triggers a dump.
    value = str(time.time_ns())
    handle.set_string(DUMP_STATE, value)
    handle.set_string(DUMP_FLIGHT_DATA, value)
    deadline = time.monotonic() + TIMEOUT
    while _identity(path) == before:
        if time.monotonic() > deadline:
            raise Failure(
                f"The daemon wrote no new recording to {state_dir} within {TIMEOUT:.0f} s. Check its log:"
                " logging.blackbox may be off, the disk full, or the machine overloaded."
            )
        time.sleep(0.05)
    return os.path.realpath(path)


def _identity(path: str) -> tuple[int, int, int] | None:
    try:
        status = os.stat(path)
    except OSError:
        return None
    return status.st_dev, status.st_ino, status.st_mtime_ns


def _configured_state_dir() -> str:
    return str(load().values.one("system").value("state_dir"))


def last_recording(state_dir: str, run_dir: str = "/dev/shm") -> str | None:
    """Return the path of a crashed daemon's ring, otherwise that of the newest dump, otherwise None."""
    for path in (ring_path(state_dir, run_dir), os.path.join(state_dir, NEWEST)):
        if os.path.exists(path):
            return path
    return None


def priority_name(priority: int) -> str:
    return PRIORITIES[min(priority, len(PRIORITIES) - 1)]


def subsystem(record: Record, recording: Recording) -> str:
    """Return a record's subsystem. aisexec stores it in the function field, and corosync as a numeric tag."""
    if recording.trailer is not None:
        return record.function
    return SUBSYSTEMS.get(record.tags, "")


def as_text(recording: Recording) -> Iterator[str]:
    """Yield each record in the log's format, followed by the crash report if there is one."""
    for record in recording.records:
        when = time.strftime("%b %d %H:%M:%S", time.localtime(record.seconds))
        tag = subsystem(record, recording)[:6]
        where = "" if recording.trailer is not None else f"{record.function}:{record.line} "
        yield _printable(
            f"{when}.{record.nanoseconds // 1_000_000:03} {priority_name(record.priority):<7}"
            f" [{tag:<6}] {where}{record.text}"
        )
    if recording.crash:
        yield ""
        yield "The process crashed. Traceback:"
        yield from (_printable(line) for line in recording.crash.splitlines())


def _printable(text: str) -> str:
    if text.isprintable():
        return text
    return "".join(c if c.isprintable() else c.encode("unicode_escape").decode("ascii") for c in text)


def as_json(path: str, recording: Recording) -> dict[str, object]:
    """Return the JSON document for --json."""
    trailer = recording.trailer
    return {
        "file": path,
        "pid": None if trailer is None else trailer.pid,
        "started": None if trailer is None else trailer.started,
        "records": [_json_record(record, recording) for record in recording.records],
        "crash": recording.crash or None,
        "problems": recording.problems,
    }


def _json_record(record: Record, recording: Recording) -> dict[str, object]:
    when = datetime.fromtimestamp(record.seconds, UTC)
    entry: dict[str, object] = {
        "time": f"{when:%Y-%m-%dT%H:%M:%S}.{record.nanoseconds:09}Z",
        "priority": priority_name(record.priority),
        "subsystem": subsystem(record, recording) or None,
        "text": record.text,
    }
    if recording.trailer is None:
        entry["function"] = record.function
        entry["line"] = record.line
    return entry


if __name__ == "__main__":
    sys.exit(main())
