"""Asks systemd which units a shutdown stops first, in procedures that yield one command at a time."""

from __future__ import annotations

import shlex
from collections.abc import Callable, Generator, Iterable, Sequence
from functools import partial
from itertools import count
from typing import Final, TypeVar

from aisexec_guard.core.effects import Spawn
from aisexec_guard.core.events import Event, Exited
from aisexec_guard.core.unit_members import parse_properties

FAILURE_DELAY: Final = 5.0
"""Seconds before a failed command is repeated."""
SHOWN_MAX: Final = 1024 * 1024
"""The bytes kept of systemctl's output."""
SHOW: Final = ("systemctl", "show", "--property=Names,Before", "--")

_NUMBERS: Final = count(-(2**62), -1)
"""The commands' resource numbers, far from those of the guard's other commands."""

_Result = TypeVar("_Result")
Procedure = Generator[tuple[str, ...], Exited, _Result]
RunTool = Callable[[Spawn, Callable[[Event], object], int], object]
Chains = dict[str, tuple[str, ...]]
"""Units, each with the chain of orders that leads to it, in the order of their starts."""


class Runner:
    """Runs the commands of one procedure at a time."""

    def __init__(self, run: RunTool) -> None:
        self._run = run
        self.is_busy = False

    def start(self, procedure: Procedure[None]) -> None:
        assert not self.is_busy
        self.is_busy = True
        self._continue(procedure, None)

    def _continue(self, procedure: Procedure[None], event: Exited | None) -> None:
        try:
            argv = next(procedure) if event is None else procedure.send(event)
        except StopIteration:
            self.is_busy = False
            return
        command = Spawn(next(_NUMBERS), "", argv, {"LC_ALL": "C"}, is_harmless=True)
        self._run(command, partial(self._on_event, procedure), SHOWN_MAX)

    def _on_event(self, procedure: Procedure[None], event: Event) -> None:
        if isinstance(event, Exited):
            self._continue(procedure, event)


def units_after(first: Iterable[str], is_followed: Callable[[str], bool]) -> Procedure[Chains | None]:
    """Return the units of `first`, and those that a shutdown stops before them, under all their names.

    The search leaves out the units for which `is_followed` is False. Return None if systemd does not answer.
    """
    chains: Chains = {unit: (unit,) for unit in first}
    units = list(chains)
    while units:
        shown = yield (*SHOW, *units)
        if shown.status:
            return None
        asked, units = units, []
        for unit, properties in zip(asked, parse_properties(shown.output), strict=False):
            for alias in split_names(properties.get("Names", "")):
                chains.setdefault(alias, chains[unit])
            for name in split_names(properties.get("Before", "")):
                if name not in chains and is_followed(name):
                    chains[name] = (*chains[unit], name)
                    units.append(name)
    return chains


def split_names(value: str) -> list[str]:
    """Split a list of units. systemctl quotes a name that has a backslash."""
    return [shlex.split(word)[0] if word[0] == word[-1] == '"' else word for word in value.split()]


def cycle_advice(chain: Sequence[str]) -> str:
    """Return the sentence that tells an operator how to break a chain of orders."""
    mounts = [unit for unit in chain if unit.endswith(".mount")]
    advice = f"Add nofail to the options of {mounts[-1]}" if mounts else "Remove one of these dependencies"
    return f"{advice}, and run systemctl daemon-reload"
