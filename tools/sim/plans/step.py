"""The steps of a plan, and a helper for generating a client's steps."""

from __future__ import annotations

import random
from typing import NamedTuple

NAMES = ("one", "two")
"""The names of the objects that clients open."""


class Step(NamedTuple):
    """One action on the cluster. plan.VERBS defines the arguments of each verb."""

    at: float
    verb: str
    arguments: tuple[str, ...]

    def __str__(self) -> str:
        return " ".join((f"{self.at:.6f}", self.verb, *self.arguments))


class Times(NamedTuple):
    """The time scale of a plan, in virtual seconds."""

    end: float
    timeout: float
    """The token timeout. All durations scale with it."""


class Worker(NamedTuple):
    """A client whose steps are being generated."""

    random: random.Random
    node: str
    pid: str
    times: Times
    begin: float
    changes: bool
    """True if the client writes, False if it only reads."""

    def at(self, since: float | None = None) -> float:
        """Draw a time between `since` (by default the client's start) and the end of the plan."""
        return round(self.random.uniform(since or self.begin, self.times.end), 4)

    def step(self, verb: str, *arguments: object, at: float | None = None) -> Step:
        """Return a step of this client, at a random time unless `at` is given."""
        return Step(self.at() if at is None else at, verb, (self.node, self.pid, *map(str, arguments)))

    def span(self, *factors: float) -> str:
        """Draw a duration: the token timeout times one of `factors`."""
        return f"{self.times.timeout * self.random.choice(factors):.4f}"

    def name(self) -> str:
        """Draw the name of an object to open."""
        return self.random.choice(NAMES)
