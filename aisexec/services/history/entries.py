"""The entries of the history, and their encodings in messages and files. All of these are JSON."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import Any, Final, TypeVar

from aisexec.services.base.typed_json import plain, typed
from aisexec.services.history.limits import HISTORY_TEXT_MAX, RUNNING_ACTIONS_MAX
from aisexec_ipc.history import EventKind
from aisexec_ipc.layouts.amf import HaState
from aisexec_ipc.structure import NamedTuple

RUN: Final = "run"
"""The action of an entry which says that a step has ended by itself."""

FORMAT: Final = 2
"""The format of the file. Release 1.5.0 writes format 1, under another name."""


class Entry(NamedTuple):
    """One event. It refers to things by name, because their numbers change with amf.conf."""

    time: int
    """Nanoseconds since 1970, by the clock of the node that has caused the entry. For an action, its end."""
    kind: EventKind
    text: str
    """What has happened. For an action, only how it has ended."""
    subject: str = ""
    """The DN of the instance or group that the entry concerns, if it does not concern a whole unit."""
    unit: str = ""
    """The DN of the unit that the entry concerns, if any."""
    role: HaState = HaState.NONE
    nodeid: int = 0
    """The node on which the event took place. It is 0 for a change of state, whose unit names the node."""
    step: str = ""
    action: str = ""
    milliseconds: int | None = None
    status: int | None = None
    """The exit status of a command, or the negated number of the signal that has killed it."""
    output: str = ""
    has_failed: bool = False
    uid: int | None = None


class Running(NamedTuple):
    """An action that has not ended yet."""

    unit: str
    step: str
    action: str
    since: int
    """Nanoseconds since 1970, by the clock of the node that runs the action."""


class Report(NamedTuple):
    """The only message. `running` replaces that of the sender's previous report."""

    entries: tuple[Entry, ...]
    running: tuple[Running, ...]


class _File(NamedTuple):
    format: int
    entries: tuple[Entry, ...]


class _EntryOfFormat1(NamedTuple):
    time: int
    instance: str
    unit: str
    text: str
    role: HaState


def describe_action(entry: Entry, advice: str = "") -> str:
    """Return an action's entry in words, with its step, duration, any advice, and its output."""
    what = f"step {entry.step}" if entry.action == RUN else f"{entry.action} of step {entry.step}"
    duration = "" if entry.milliseconds is None else f" after {entry.milliseconds / 1000:.1f} s"
    remark = f" ({advice})" if advice else ""
    return f"{what} {entry.text}{duration}{remark}" + (f": {entry.output}" if entry.output else "")


_Record = TypeVar("_Record", Entry, Running)


def truncated(record: _Record) -> _Record:
    """Return an entry or a running action with no text longer than HISTORY_TEXT_MAX."""
    values: list[Any] = [one[:HISTORY_TEXT_MAX] if type(one) is str else one for one in record]
    return type(record)(*values)


def pack(value: Entry | tuple[Running, ...]) -> bytes:
    """Return the JSON of an entry, or of the running actions."""
    return json.dumps(plain(value), separators=(",", ":")).encode()


def pack_report(entries: Iterable[bytes], running: tuple[Running, ...]) -> bytes:
    """Return the body of a message, given the results of `pack`."""
    return b"[[%b],%b]" % (b",".join(entries), pack(running))


def pack_file(entries: Iterable[bytes]) -> bytes:
    """Return the contents of the file, given the results of `pack`."""
    return b"[%d,[\n%b\n]]\n" % (FORMAT, b",\n".join(entries))


def unpack_report(body: bytes) -> Report:
    """Return the report in a message. Raise ValueError if it is malformed."""
    report: Report = _parse(Report, body)
    if len(report.running) > RUNNING_ACTIONS_MAX:
        raise ValueError("it has too many running actions")
    return Report(_checked(report.entries), _checked(report.running))


def unpack_file(content: bytes) -> tuple[Entry, ...]:
    """Return the entries of a file. Raise ValueError if it is malformed."""
    file: _File = _parse(_File, content)
    if file.format != FORMAT:
        raise ValueError(f"it has the unknown format {file.format}")
    return _checked(file.entries)


def unpack_file_of_format_1(content: bytes) -> tuple[Entry, ...]:
    """Return the entries of a file that release 1.5.0 has written. Raise ValueError if it is malformed."""
    return _checked(
        Entry(time, EventKind.STATE, text, instance, unit, role)
        for time, instance, unit, text, role in _parse(tuple[_EntryOfFormat1, ...], content)
    )


def _parse(kind: Any, content: bytes) -> Any:
    try:
        return typed(kind, json.loads(content))
    except (TypeError, OverflowError, RecursionError) as error:
        raise ValueError(str(error)) from None


def _checked(records: Iterable[_Record]) -> tuple[_Record, ...]:
    found = tuple(map(truncated, records))
    for one in found:
        is_time_valid = (one.time if isinstance(one, Entry) else one.since) >= 0
        if not (is_time_valid and all(abs(number) < 2**63 for number in one if isinstance(number, int))):
            raise ValueError("a number is out of range")
    return found
