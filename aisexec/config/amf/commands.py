"""Split amf.conf command lines as a shell would, and detect shell syntax and copy-and-paste mistakes."""

from __future__ import annotations

import re
from typing import Final

from aisexec.config.amf.grammar import FIND_ACTIONS, QUOTED, Item
from aisexec.config.problems import Problems
from aisexec.config.stray_text import hidden

_DASHES: Final = "\u2013\u2014\u2212"
_TYPOGRAPHIC: Final = re.compile(rf"(?:^|(?<=[\s=]))[\u2018\u201a\u201c\u201d\u201e\u00ab\u00bb{_DASHES}]")
"""Matches a typographic quote or dash at the start of a word. Elsewhere it is taken as ordinary text."""
_OPERATOR: Final = re.compile(r"(?<!\S)(\d?(?:>>?|<)(?:&\d|/\S*)?|&>>?\S*|\|\|?|&&?)(?!\S)")
_SEMICOLON: Final = re.compile(r";(?=\s+\S)")
_SEPARATOR: Final = re.compile(r"(?:&&|\|\||;|(?<=\s)&(?=\s))\s*(?=\S)")
_SHELLS: Final = ("sh", "bash", "dash")
_EARLY_EXEC: Final = re.compile(r"\s*exec\s+[^\s\d<>{&;|](?:[^&;|(`]|(?<=[<>])&|&(?=>))*(&&|\|\||;)\s*\S")
"""Matches `exec` with a program and a later command. In a pipeline, or with only redirections, it returns."""
_VARIABLE: Final = re.compile(r"\$(?:\w+|\{\w+\}|\()")
_ASSIGNMENT: Final = re.compile(r"[A-Za-z_]\w*=")


def argv(item: Item, problems: Problems) -> tuple[str, ...]:
    """Return the words of a command, or report an error and return () if the command is invalid."""
    import shlex

    try:
        words = tuple(shlex.split(item.value))
    except ValueError as error:
        problems.error(item.where, f"{item.key}: {str(error).lower()}", "close the quotes")
        return ()
    if not words:
        problems.error(item.where, f"{item.key} is empty", "write a command, or remove the line")
    elif wrong := _paste_mistake(item, words):
        problems.error(item.where, *wrong)
    elif not words[0].startswith("/") and "/" in words[0]:
        what = "a URL is not a program" if ":/" in words[0] else f"{words[0]!r} is a relative path"
        problems.error(item.where, what, "use an absolute path")
    else:
        _warn_of_shell(item, words, problems)
        _warn_of_exec(item, words, problems)
        return words
    return ()


def _paste_mistake(item: Item, words: tuple[str, ...]) -> tuple[str, str] | None:
    """Return (problem, fix) for a typographic or invisible character or a leading VAR=value, otherwise None.
    """
    bare = QUOTED.sub("''", item.value)
    if found := _TYPOGRAPHIC.search(bare):
        plain = "'-'" if found[0] in _DASHES else "\" or '"
        return f"{item.key}: {found[0]} is a typographic character", f"write {plain}"
    if name := hidden(bare):
        return f"{item.key}: contains an invisible character: {name}", "replace it with a space"
    if _ASSIGNMENT.match(words[0]):
        what = f"{item.key}: {words[0]!r} is a variable assignment, not a program"
        return what, f"write environment = {words[0]} on its own line"
    return None


def _masked(command: str) -> str:
    """Return a command with its quoted text replaced by as many single quotes."""
    return QUOTED.sub(lambda found: "'" * len(found[0]), command)


def _by_shell(key: str, command: str) -> str:
    """Return a line that has a shell run the command."""
    import shlex

    # `exec` replaces the shell, so only the last command of a list may have it. That must be no builtin.
    start = max((found.end() for found in _SEPARATOR.finditer(_masked(command))), default=0)
    if not start or (key == "run" and command.startswith("/", start)):
        command = f"{command[:start]}exec {command[start:]}"
    suits_double_quotes = "'" in command and not any(char in command for char in '"\\')
    quoted = f'"{command}"' if suits_double_quotes else shlex.quote(command)
    return f"{key} = /bin/sh -c {quoted}"


def _warn_of_shell(item: Item, words: tuple[str, ...], problems: Problems) -> None:
    """Warn about shell operators and variables. Many programs would silently ignore them as extra arguments.
    """
    bare = QUOTED.sub("''", item.value)
    semicolon = None if FIND_ACTIONS.intersection(words) else _SEMICOLON.search(bare)
    if found := _OPERATOR.search(bare) or semicolon:
        what = (
            f"{item.key}: {found[0]} is passed to the program as an argument, because no shell runs the"
            " command"
        )
        write = f"remove it, or write {_by_shell(item.key, item.value.rstrip(' &'))}"
        problems.warning(item.where, what, write)
    elif found := _VARIABLE.search(bare):
        what = f"{item.key}: {found[0]} is not expanded, because no shell runs the command"
        problems.warning(item.where, what, "write its value, or /bin/sh -c '...'")


def _warn_of_exec(item: Item, words: tuple[str, ...], problems: Problems) -> None:
    """Warn about a shell's list of commands that begins with `exec`."""
    if len(words) < 3 or words[0].rpartition("/")[2] not in _SHELLS or words[1] != "-c":
        return
    if found := _EARLY_EXEC.match(_masked(words[2])):
        what = f"{item.key}: the command after {found[1]} never runs, because exec replaces the shell"
        problems.warning(item.where, what, "remove the first 'exec'")
