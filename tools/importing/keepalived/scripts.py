"""Read a script's command line and its user as keepalived does."""

from __future__ import annotations

import os
import pwd
import re
from contextlib import suppress
from typing import Final

from aisexec_tools.importing.keepalived.statements import Statement

DEFAULT_USER: Final = "keepalived_script"
"""keepalived runs scripts as this user if it exists and the file names no other."""

SCRIPT_SIZE_MAX: Final = 1 << 16
"""How many bytes of a tracked script are searched for a command that stops keepalived or looks for it."""

_PLAIN_TESTS: Final = ("test", "[", "true", "false", "killall", "pkill", "pgrep", "pidof", "ping", "curl")
"""The commonly tracked programs that start no other process."""

_STOPS_KEEPALIVED: Final = re.compile(
    r"\bkeepalived(?:\.service)?[\"']?\s+(?:stop|restart)\b"
    r"|\b(?:stop|restart|disable\s+--now|p?kill|killall)\s(?!\s*-0\b)[^;&|]{0,200}\bkeepalived\b"
)
_LOOKS_FOR_KEEPALIVED: Final = re.compile(
    r"\b(?:(?:killall|pkill)\s+(?:-q\s+)?-(?:s\s*)?0|pgrep|pidof|is-active|systemctl\s+status)"
    r"(?:\s+-[\w-]+){0,4}\s+[\"']?(?:/[\w/]{0,40}bin/)?keepalived(?:\.service)?[\"']?\s*(?:$|[;&|)`]|\d?>)"
)
_PART: Final = re.compile(r"""\\(x[0-9a-fA-F]+|c.|[0-7]{1,3}|.)|([^\\])|\\""", re.S)
_SHELL_SYNTAX: Final = re.compile(r"\|\|?|&&?|;|[12&]?>>?(&[12]|/\S*)?|<(/\S*)?")
_SHELL_WORDS: Final = ("if", "[[", "!", "exit")
_ACCOUNT: Final = re.compile(r"\w[\w.@-]*\$?")


def split(text: str) -> list[str] | None:
    """Split text at unquoted spaces. Unlike in a shell, a backslash also works between single quotes.

    Return None if a quote is open or the text has a character that cannot be printed.
    """
    words: list[str] = []
    quote, is_new = "", True
    for escape, char in _PART.findall(text):
        if not quote and char.isspace():
            is_new = True
            continue
        if is_new:
            words.append("")
            is_new = False
        if char and char in (quote or "'\""):
            quote = "" if quote else char
        else:
            words[-1] += char or _unescaped(escape)
    return None if quote or not all(word.isprintable() for word in words) else words


def _unescaped(escape: str) -> str:
    """Return the character that follows a backslash, or NUL for any that is not printable ASCII."""
    if escape[:1] == "x" and escape[1:]:
        code = int(escape[-2:].lstrip("x"), 16)
    elif escape and escape[0] in "01234567":
        code = int(escape, 8)
    else:
        return escape if len(escape) == 1 and escape not in "abEfnrtv" else "\0"
    return chr(code) if code < 128 else "\0"


def command_of(statement: Statement, most: int) -> tuple[list[str], list[str]]:
    """Return the command in a statement's first argument, and the other arguments, of which `most` are valid.

    The command is empty if the statement is refused.
    """
    statement.convert()
    words = split(statement.source) or []
    command, others = split(words[1]) if words[1:] else None, words[2:]
    if not command or not command[0]:
        statement.refuse("the command is empty, or has an open quote or a control character")
    elif len(others) > most:
        statement.refuse(f"keepalived ignores {others[most]!r}; put the whole command in double quotes")
    elif re.fullmatch(r"</[\w./:-]+", command[0]) and len(command) == 1:
        return ["/bin/sh", "-c", command[0]], others
    elif command[0] in _SHELL_WORDS or any(map(_SHELL_SYNTAX.fullmatch, command)):
        statement.refuse(
            "only old releases of keepalived give this to a shell; move it into a script, or write /bin/sh -c"
        )
    elif "/" in command[0] and not command[0].startswith("/"):
        statement.refuse("the program has a relative path; write an absolute one")
    else:
        return command, others
    return [], []


def warn_if_it_stops_keepalived(statement: Statement, command: list[str]) -> None:
    """Report a tracked script that causes a failover by stopping keepalived, and not by its exit status."""
    if place := _find(_STOPS_KEEPALIVED, command):
        statement.differ(
            f"{place} stops keepalived, which no longer moves the address; make the script exit with"
            " status 1 instead"
        )


def warn_if_it_needs_keepalived(statement: Statement, command: list[str]) -> None:
    """Report a tracked script that tests whether keepalived itself runs."""
    if place := _find(_LOOKS_FOR_KEEPALIVED, command):
        statement.differ(
            f"{place} looks for keepalived, so it can never pass once keepalived is stopped; remove that test"
        )


def _find(pattern: re.Pattern[str], command: list[str]) -> str:
    """Return where a command or its script first has the pattern outside a comment, or ""."""
    places = {"the command": " ".join(command)}
    for path in command[:2]:  # the script itself, or an interpreter and its script
        lines = enumerate(_script_text(path).split("\n"), start=1)
        places |= {f"line {number} of {path}": line for number, line in lines}
    for place, line in places.items():
        if pattern.search(re.sub(r"(^|\s)#.*", "", line)):
            return place
    return ""


def warn_of_killed_processes(statement: Statement, command: list[str]) -> None:
    """Report that a tracked script cannot start a daemon. Its text may not show whether it does."""
    if command and os.path.basename(command[0]) not in _PLAIN_TESTS:
        statement.differ("what it leaves behind is killed after each run, so start daemons with systemctl")


def _script_text(path: str) -> str:
    """Return the start of a text file, or "" for any other. Reading a pipe or a file in /proc could block."""
    with suppress(OSError):
        if os.path.isabs(path) and os.path.isfile(path) and os.path.getsize(path):
            with open(path, "rb") as file:
                data = file.read(SCRIPT_SIZE_MAX)
            return "" if b"\0" in data else data.decode(errors="replace")
    return ""


class Users:
    """Knows the user that keepalived would have chosen for a script."""

    def __init__(self, global_blocks: list[Statement]) -> None:
        defaults = [one.accept(2) for block in global_blocks for one in block.statements("script_user")]
        self._security = [
            one.accept(0) for block in global_blocks for one in block.statements("enable_script_security")
        ]
        # Unlike a tracker's definition, script_user also applies to the scripts above it.
        self._default = _account(defaults[0], defaults[0].arguments) if defaults else None
        for one in defaults[1:]:
            if one.arguments != defaults[0].arguments:
                one.refuse(f"it contradicts line {defaults[0].line}; name the user of each script instead")
        for one in self._security:
            one.differ("aisexec does not check whether other users can change a script that root runs")

    def of(self, script: Statement, named: list[str]) -> str:
        """Return NAME or NAME:GROUP for a script whose own statement names this user and group, if any."""
        if named:
            return _account(script, named)
        if self._default is not None:
            return self._default
        if self._security:
            script.differ(f"it runs as {DEFAULT_USER}; without that user, keepalived did not run it at all")
            return DEFAULT_USER
        if has_default_user():
            script.differ(f"it runs as {DEFAULT_USER}, because that user exists on this machine")
            return DEFAULT_USER
        script.differ(f"it runs as root; keepalived used {DEFAULT_USER} on nodes that have that user")
        return "root"


def has_default_user() -> bool:
    try:
        pwd.getpwnam(DEFAULT_USER)
    except KeyError:
        return False
    return True


def _account(statement: Statement, names: list[str]) -> str:
    if names and all(map(_ACCOUNT.fullmatch, names[:2])):
        return ":".join(names[:2])
    statement.refuse("it does not name a valid user and group")
    return ""
