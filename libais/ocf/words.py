"""Parses command lines as Pacemaker's commands do."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from types import MappingProxyType

Options = Mapping[str, str]
"""Parsed options by long name.  An option without a value maps to ""."""


class UsageError(Exception):
    """The command line is invalid or unsupported."""


class Syntax:
    """The options that one command accepts."""

    def __init__(
        self,
        valued: Mapping[str, str],
        flags: Mapping[str, str],
        optional: str = "",
        aliases: Mapping[str, str] = MappingProxyType({}),
    ) -> None:
        """Define the options.  `valued` and `flags` map short letters to long names.

        `optional` lists the letters of the flags that may take a value.  `aliases` maps older long names to
        the current ones.
        """
        self._aliases = aliases
        self._names = {**flags, **valued}
        self._valued = set(valued.values())
        self._optional = {flags[letter] for letter in optional}

    def read(self, words: Sequence[str]) -> Options:
        """Parse a command line.  Raises UsageError for an unknown option or a missing value."""
        found: dict[str, str] = {}
        left = list(words)
        while left:
            word = left.pop(0)
            name, equals, value = word.removeprefix("--").partition("=")
            if not word.startswith("--"):
                if not word.startswith("-") or word[1:2] not in self._names:
                    raise UsageError(f"unsupported argument {word!r}")
                name, value = self._names[word[1]], word[2:]
                if value and name not in self._valued | self._optional:
                    left.insert(0, f"-{value}")  # several letters in one word
                    value = ""
                equals = value
            name = self._aliases.get(name, name)
            if name not in self._names.values():
                raise UsageError(f"unsupported argument {word!r}")
            if not equals and name in self._valued:
                if not left:
                    raise UsageError(f"{word} needs a value")
                value = left.pop(0)
            elif not equals and name in self._optional and left and not left[0].startswith("-"):
                value = left.pop(0)
            found[name] = value
        return MappingProxyType(found)
