"""What all commands of aisctl share: --json, --yes, confirmation, errors and exit statuses.

A command looks like this:

    @click.command()
    @click.argument("name")
    @output.json_option
    @output.yes_option
    def remove(name: str) -> int:
        output.confirm(f"Remove {name}?")
        if not is_known(name):
            raise output.CommandError(f"there is no node {name}")
        output.result({"removed": name}, f"Removed {name}.")
        return output.OK

Standard output carries only the result, so that with --json it is one JSON document. Progress, warnings,
questions and errors go to standard error.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable, Mapping, Sequence
from typing import Any, Final, TypeVar

import click

from aisexec_tools.common.tables import aligned
from aisexec_tools.common.tables import cell as cell
from aisexec_tools.common.tables import plain as plain

OK: Final = 0
FAILED: Final = 1
USAGE: Final = 64
UNAVAILABLE: Final = 69
TEMPORARY: Final = 75
FORBIDDEN: Final = 77
INTERRUPTED: Final = 130

EXIT_STATUSES: Final[Mapping[int, str]] = {
    OK: "success",
    FAILED: "refused, not confirmed, timed out, or no such name",
    USAGE: "usage error, or a question without a terminal and without --yes",
    UNAVAILABLE: "cannot connect to the daemon",
    TEMPORARY: "the cluster is busy; try again",
    FORBIDDEN: "permission denied",
    INTERRUPTED: "interrupted",
}
"""The exit statuses that all commands share. Those from 64 to 77 come from sysexits.h."""

COMPLETE_VARIABLE: Final = "_AISCTL_COMPLETE"
"""The environment variable with which a shell asks for completions."""

JSON_KEY: Final = "aisctl.json"
YES_KEY: Final = "aisctl.yes"

F = TypeVar("F", bound=Callable[..., Any])


class CommandError(Exception):
    """Ends a command with a message and an exit status. With --json, `details` join the error document."""

    def __init__(self, message: str, status: int = FAILED, details: Mapping[str, Any] | None = None) -> None:
        super().__init__(message)
        self.message = message
        self.status = status
        self.details = details or {}


def _flag(key: str, *names: str, text: str) -> Callable[[F], F]:
    def remember(context: click.Context, _parameter: click.Parameter, value: bool) -> None:
        if value:
            context.meta[key] = True

    return click.option(*names, is_flag=True, expose_value=False, is_eager=True, callback=remember, help=text)


def json_option(command: F) -> F:
    """Add --json to a command. The command's function gets no argument for it; see wants_json()."""
    return _flag(JSON_KEY, "--json", text="Print the result as JSON.")(command)


def yes_option(command: F) -> F:
    """Add --yes to a command. The command's function gets no argument for it; see confirm()."""
    return _flag(YES_KEY, "--yes", "-y", text="Do not ask for confirmation.")(command)


def wants_json() -> bool:
    """Return True if the running command was given --json."""
    return bool(click.get_current_context().meta.get(JSON_KEY))


def table(head: Sequence[str], rows: Sequence[Sequence[str]]) -> str:
    """Format a table with aligned columns, or return "" if there are no rows."""
    escaped = [[cell(text) for text in row] for row in (head, *rows)]
    return "\n".join(aligned(escaped[0], escaped[1:], width=width)) if rows else ""


def width(text: str) -> int:
    """Return the number of terminal cells that a text fills."""
    if text.isascii():
        return len(text)
    from rich.cells import cell_len

    return cell_len(text)


def result(document: Any, text: str = "") -> None:
    """Print a command's result: `document` with --json, otherwise `text` if there is any."""
    if wants_json():
        print(json.dumps(document, indent=2), flush=True)
    elif text:
        print(plain(text), flush=True)


def json_with_rows(document: Mapping[str, Any], name: str, rows: Sequence[Mapping[str, Any]]) -> str:
    """Return the JSON of `result` for a document whose last member lists many objects without nesting.

    Python's compiled encoder, which is several times as fast, cannot indent. So the separators do that.
    """
    text = json.dumps({**document, name: []}, indent=2)
    if not rows:
        return text
    members = json.dumps(rows, separators=(",\n      ", ": ")).removeprefix("[{").removesuffix("}]")
    members = members.replace("},\n      {", "\n    },\n    {\n      ")  # no string has a raw line feed
    return text.removesuffix("]\n}") + "\n    {\n      " + members + "\n    }\n  ]\n}"


def note(text: str) -> None:
    """Print progress, or what a question is about, on standard error."""
    print(plain(text), file=sys.stderr, flush=True)


def warn(text: str) -> None:
    """Print a warning on standard error."""
    note(f"Warning: {text}")


def confirm(question: str) -> None:
    """Return if --yes was given or the operator answers yes. Raise CommandError otherwise."""
    if click.get_current_context().meta.get(YES_KEY):
        return
    if sys.stdin is None or not sys.stdin.isatty():
        raise CommandError(
            f"{question}\nThere is no terminal to ask on, so nothing was changed. Add --yes to confirm.",
            USAGE,
        )
    print(f"{plain(question)} [y/N] ", end="", file=sys.stderr, flush=True)
    if sys.stdin.readline().strip().lower() not in ("y", "yes"):
        raise CommandError("not confirmed; nothing was changed")


def print_error(error: CommandError, as_json: bool) -> None:
    """Print an error on standard error and, with --json, also as a document on standard output."""
    note(f"aisctl: {error.message}")
    if as_json:
        print(json.dumps({**error.details, "error": error.message, "exit_status": error.status}, indent=2))
