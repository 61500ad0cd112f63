"""Convert another cluster manager's configuration to amf.conf."""

from __future__ import annotations

import re
import sys
from dataclasses import replace
from typing import Final

from aisexec.config.machine import describe_resource
from aisexec_tools.importing import pacemaker_forms
from aisexec_tools.importing.accounting import Outcome, Result, Verdict
from aisexec_tools.importing.failover import failover_lines
from aisexec_tools.importing.keepalived import import_keepalived
from aisexec_tools.importing.reading import UnreadableError, read, visible
from aisexec_tools.importing.translation import translate_cib

_KEEPALIVED: Final = re.compile(
    r"^[ \t]*(?:@\S+[ \t]+)?(?:vrrp_\w+|global_defs|virtual_server|include[rmwba]?)\b", re.M
)


class ConversionError(Exception):
    """A file cannot be converted. The message names the file and the reason."""


def convert(path: str) -> Result:
    """Convert a file, or standard input for "-". Raise ConversionError."""
    name = "standard input" if path == "-" else path
    try:
        result = translate(read(path), name)
    except OSError as error:
        raise ConversionError(f"{path}: {error.strerror}") from None
    except UnreadableError as error:
        raise ConversionError(str(error.problem(name))) from None
    return replace(result, failover=failover_lines(result, describe_resource))


def translate(text: str, name: str) -> Result:
    """Detect the format of the text and convert it. Raise UnreadableError if it is invalid or unknown."""
    cleaned = visible(text)
    if all(line.lstrip()[:1] in ("", "#", "!") for line in cleaned.split("\n")):
        what = "the file has only comments" if cleaned.strip() else "the file is empty"
        raise UnreadableError(0, what, "check its name, or the command that has written it")
    if not pacemaker_forms.is_xml(text) and _KEEPALIVED.search(cleaned):
        return import_keepalived(cleaned, name)
    return translate_cib(pacemaker_forms.read(text, name), name)


def print_amf(result: Result) -> None:
    """Write the amf.conf to standard output as UTF-8, whatever the locale."""
    sys.stdout.flush()
    sys.stdout.buffer.write(result.amf.encode("utf-8", "backslashreplace"))
    sys.stdout.buffer.flush()


def report(result: Result, *, is_complete: bool = False) -> list[str]:
    """Return the lines of the report: the findings that need attention, or all of them, and a summary."""
    lines = [str(one) for one in (result.findings if is_complete else result.remarks)]
    lines += (*result.failover, *result.notes)
    if result.corosync.startswith("#"):
        lines.append("The fence settings for corosync.conf are commented out.")
    elif result.corosync:
        lines.append("The services need the fence settings for corosync.conf; see the top of the output.")
    if result.left_out:
        lines.append(f"Commented out: {', '.join(result.left_out)}")
    elif not re.search("^service ", result.amf, re.M):
        lines.append("The input defines no service.")
    counts = ((sum(one.outcome is outcome for one in result.findings), outcome) for outcome in Outcome)
    totals = ", ".join(f"{number} {outcome.label}" for number, outcome in counts)
    return [*lines, f"{_SUMMARIES[result.verdict]} Elements and attributes: {totals}."]


_SUMMARIES: Final = {
    Verdict.EXACT: "The import is exact.",
    Verdict.DIFFERENT: "The import is complete, with differences.",
    Verdict.PARTIAL: "The import is incomplete.",
}
