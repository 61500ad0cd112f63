"""Parse command lines as corosync's tools do, following glibc's getopt(3) and strtoll(3)."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

from aisexec_ipc.structure import NamedTuple


class Option(NamedTuple):
    """A parsed option and its argument. `name` is a letter, or a long name including its dashes."""

    name: str
    argument: str | None


class UsageError(Exception):
    """An invalid command line. The message is the one that getopt(3) prints."""


class Options(Iterator[Option]):
    """Yields options one at a time, so that those before a mistake take effect, as in corosync's tools.

    `letters` has the format of getopt(3). `long` maps long options, such as "--json", to whether they take an
    argument. After the iteration, `operands` holds all other words. An invalid option raises UsageError.
    """

    def __init__(
        self, program: str, arguments: Sequence[str], letters: str, long: Mapping[str, bool] | None = None
    ) -> None:
        self.operands: list[str] = []
        self._program = program
        self._waiting = list(arguments)
        self._letters = letters
        self._long = long or {}
        self._cluster = ""

    def __next__(self) -> Option:
        while not self._cluster:
            if not self._waiting:
                raise StopIteration
            word = self._spelled_out(self._waiting.pop(0))
            if word == "--":
                self.operands += self._waiting
                self._waiting.clear()
            elif word.split("=", 1)[0] in self._long:
                return self._long_option(word)
            elif word.startswith("-") and word != "-":
                self._cluster = word[1:]
            else:
                self.operands.append(word)
        return self._short_option()

    def _spelled_out(self, word: str) -> str:
        """Expand an abbreviated long option. Only LongOptions accepts abbreviations."""
        return word

    def _short_option(self) -> Option:
        letter, self._cluster = self._cluster[0], self._cluster[1:]
        place = self._letters.find(letter)
        if place < 0 or letter in ":;-":
            raise UsageError(f"{self._program}: invalid option -- '{letter}'")
        if self._letters[place + 1 : place + 2] != ":":
            return Option(letter, None)
        argument, self._cluster = self._cluster, ""
        if argument:
            return Option(letter, argument)
        if not self._waiting:
            raise UsageError(f"{self._program}: option requires an argument -- '{letter}'")
        return Option(letter, self._waiting.pop(0))

    def _long_option(self, word: str) -> Option:
        name, equals, argument = word.partition("=")
        if not self._long[name]:
            if equals:
                raise UsageError(f"{self._program}: option '{name}' doesn't allow an argument")
            return Option(name, None)
        if equals:
            return Option(name, argument)
        if not self._waiting:
            raise UsageError(f"{self._program}: option '{name}' requires an argument")
        return Option(name, self._waiting.pop(0))


class LongOptions(Options):
    """Options with the behaviour of getopt_long(3), which accepts abbreviated long options."""

    def _spelled_out(self, word: str) -> str:
        if not word.startswith("--") or word == "--":
            return word
        name, equals, argument = word.partition("=")
        found = [name] if name in self._long else [known for known in self._long if known.startswith(name)]
        if not found:
            raise UsageError(f"{self._program}: unrecognized option '{word}'")
        if len(found) > 1:
            possible = " ".join(f"'{known}'" for known in found)
            raise UsageError(f"{self._program}: option '{word}' is ambiguous; possibilities: {possible}")
        return f"{found[0]}{equals}{argument}"


def number(text: str, least: int, most: int) -> int | None:
    """Parse a decimal number as strtoll(3) does. Return None if it is invalid or out of range."""
    digits = text.lstrip(" \t\n\v\f\r")
    if digits.startswith(("+", "-")):
        digits = digits[1:]
    if not (digits.isascii() and digits.isdigit()):
        return None
    try:
        value = int(text)
    except ValueError:  # int() refuses thousands of digits
        return None
    return value if least <= value <= most else None
