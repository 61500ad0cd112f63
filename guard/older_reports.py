"""The reports of releases before 1.12.0, in which a cause is a phrase in a text instead of a field.

A guard outlives its executive, so either end of a connection can be the older one. An older executive rejects
a report with an unknown member. Only this module searches the guard's texts, and only if a field is absent.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from aisexec_guard.protocol import (
    KILLED_FOR_DISK,
    NOT_UNDERSTOOD,
    UNMOUNTED_FOR_DISK,
    UNRESTORED_BIND,
    Addressed,
    Mounted,
    MountsProbed,
    Notice,
    Ran,
    Report,
    Started,
    StopFailed,
    Stopped,
)

NO_DEVICE: Final = "no network device"
"""Part of the problem of an address whose device is missing."""
SURVIVORS_KILLED: Final = "aisexec-guard has killed: "
"""With the processes' names, this replaces the output of a node check that passes and leaves some running."""
_UNSTOPPED: Final = re.compile(r"(?:^|; )([^;]+?) cannot be stopped")
_TIMEOUT: Final = re.compile(r"timed out|has not stopped")

CAUSE_FIELDS: Final[Mapping[type, tuple[str, ...]]] = {
    Ran: ("survivors",),
    Started: ("timed_out",),
    Stopped: ("timed_out",),
    Mounted: ("timed_out",),
    Addressed: ("lacks_device",),
    MountsProbed: ("is_unrestored_bind",),
    StopFailed: ("components",),
    Notice: ("is_rejection", "component", "killed", "unmounted"),
}
"""The fields that the older releases lack."""


def without_causes(report: Report) -> dict[str, Any]:
    """Return the members of a report for an older executive."""
    if isinstance(report, Ran) and report.survivors:
        report = report._replace(output=SURVIVORS_KILLED + report.survivors)
    unknown = CAUSE_FIELDS.get(type(report), ())
    return {name: value for name, value in report._asdict().items() if name not in unknown}


def with_causes(report: Report) -> Report:
    """Return an older guard's report with the fields that its text implies."""
    match report:
        case Ran(status=0, timed_out=False, output=output) if output.startswith(SURVIVORS_KILLED):
            return report._replace(survivors=output.removeprefix(SURVIVORS_KILLED))
        case Started() | Stopped() | Mounted():
            own_words = report.problem.partition(": ")[0]
            return report._replace(timed_out=_TIMEOUT.search(own_words) is not None)
        case Addressed(problem=problem):
            return report._replace(lacks_device=NO_DEVICE in problem)
        case MountsProbed(obstacle=obstacle):
            return report._replace(is_unrestored_bind=obstacle.endswith(UNRESTORED_BIND))
        case StopFailed(problem=problem):
            return report._replace(components=_UNSTOPPED.findall(problem))
        case Notice(text=text):
            return _notice_from(text)
    return report


def _notice_from(text: str) -> Notice:
    # A phrase counts only where the guard puts it, because the rest can be a program's output.
    component = text.partition(": ")[0]
    rest = text.removeprefix(component)
    if rest.startswith(KILLED_FOR_DISK):
        return Notice(text, component=component, killed=rest.removeprefix(KILLED_FOR_DISK))
    if rest.startswith(UNMOUNTED_FOR_DISK):
        return Notice(text, component=component, unmounted=rest.removeprefix(UNMOUNTED_FOR_DISK))
    return Notice(text, is_rejection=component.endswith(NOT_UNDERSTOOD))
