"""The messages of the fence monitor. Each is encoded as a JSON array of its fields.

A member sends a `Report` only in a term: when it has news, and after a node has joined unless all fields are
empty. No member tests a device while any member reports that it is fencing.

A member sends a `BootReport` in each term that has to fence a node which was not lost from a term. It also
sends one when it ends the wait for a boot early, because a device has reported the node as off or DLM needs
it fenced. Receivers keep the earliest start and the latest departures, and ignore a report from another term.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Any, Final

from aisexec.services.base.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.base.service import AnomalyError
from aisexec.services.base.typed_json import plain, typed
from aisexec_ipc.structure import NamedTuple

SERVICE: Final = 26

REPORT: Final = 0
BOOT_REPORT: Final = 1
"""The function numbers."""

FENCE_TEXT_MAX: Final = 300
"""The most characters in the text of a failed test or of a fence action. A longer one is truncated."""

FENCE_FAILURES_MAX: Final = 256
"""The most failed tests that a node reports. The others are only logged."""

FENCE_HISTORY_MAX: Final = 100
"""The number of fence actions that the history keeps."""


class Failure(NamedTuple):
    """A device that has failed its test for one node."""

    nodeid: int
    device: str
    problem: str


class Action(NamedTuple):
    """An attempt to fence a node, or an operator's confirmation that it is off."""

    time: int
    """Nanoseconds since 1970, by the clock of the node that has acted."""
    nodeid: int
    node: str
    text: str


class Departure(IntEnum):
    """Why an absent node runs nothing."""

    LEFT = 1
    CONFIRMED_OFF = 2
    FENCED = 3


class Report(NamedTuple):
    """What a member tells the others. The first three fields replace those of its previous report."""

    is_fencing: bool = False
    failures: tuple[Failure, ...] = ()
    passed: tuple[int, ...] = ()
    """The nodes whose devices have all passed their last test."""
    departures: tuple[tuple[int, Departure], ...] = ()
    actions: tuple[Action, ...] = ()
    wants_tests: bool = False
    """True if an operator has asked for a test of all devices."""


class BootReport(NamedTuple):
    """What a member knows about the absent nodes that may be booting."""

    term: int
    """The time that identifies the sender's term."""
    running_ms: int
    """The time since the earliest start of a daemon that the sender knows of."""
    shut_down: tuple[tuple[int, int], ...] = ()
    """Pairs of a node id and the milliseconds since its shutdown."""
    vanished: tuple[tuple[int, int], ...] = ()
    """Pairs of a node id and the milliseconds since it was lost without a shutdown."""
    ended: tuple[int, ...] = ()
    """The nodes whose wait has ended early."""


def one_line(text: str) -> str:
    """Return a text in the form that a report may carry."""
    return "".join(one if one.isprintable() else " " for one in text[:FENCE_TEXT_MAX])


def encode(report: Report | BootReport) -> bytes:
    """Return the executive message."""
    import json  # imported late, because most clusters have no fencing

    body = json.dumps(plain(report), separators=(",", ":")).encode()
    function = REPORT if isinstance(report, Report) else BOOT_REPORT
    return EXEC_HEADER.pack(ExecHeader(exec_id(SERVICE, function), EXEC_HEADER.size + len(body))) + body


def _parse(kind: type, data: bytes) -> Any:
    import json

    try:
        return typed(kind, json.loads(data[EXEC_HEADER.size :]))
    except (TypeError, ValueError, OverflowError, RecursionError):
        raise AnomalyError("malformed fence report") from None


def decode_boot_report(data: bytes) -> BootReport:
    """Return the boot report in a message. Raise AnomalyError if it is malformed."""
    report: BootReport = _parse(BootReport, data)
    ages = report.running_ms, *(age for _, age in report.shut_down + report.vanished)
    if not all(0 <= age < 2**63 for age in ages):
        raise AnomalyError("fence report with a value that is out of range")
    return report


def decode(data: bytes) -> Report:
    """Return the report in a message. Raise AnomalyError if it is malformed."""
    report: Report = _parse(Report, data)
    texts = [text for one in report.failures for text in (one.device, one.problem)]
    texts += [text for one in report.actions for text in (one.node, one.text)]
    if (
        len(report.failures) > FENCE_FAILURES_MAX
        or not all(text == one_line(text) for text in texts)
        or not all(0 <= one.time < 2**63 and 0 <= one.nodeid < 2**32 for one in report.actions)
    ):
        raise AnomalyError("fence report with a value that is out of range")
    return report
