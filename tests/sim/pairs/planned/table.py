"""The pairs of planned steps. This module imports nothing of the product."""

from enum import StrEnum, auto
from itertools import product
from random import Random
from typing import NamedTuple

from tests.sim.pairs.table import Layout


class Setup(StrEnum):
    UNIT = auto()
    """A systemd unit on an exclusive disk."""
    DATABASE = auto()
    DEPENDENT = auto()
    """The database, `after` another service."""


class Step(StrEnum):
    STOP = auto()
    START = auto()
    RESTART = auto()
    MOVE = auto()
    STANDBY = auto()
    MAINTENANCE = auto()
    APPLY = auto()
    DAEMON_RESTART = auto()
    REBOOT = auto()
    CLUSTER_RESTART = auto()


class Timing(StrEnum):
    """Whether the second step begins during the first, or after it."""

    DURING = auto()
    AFTER = auto()


class Pair(NamedTuple):
    setup: Setup
    first: Step
    second: Step
    timing: Timing
    seed: int = 0

    def __str__(self):
        return "-".join(map(str, self))

    @classmethod
    def named(cls, name):
        setup, first, second, timing, seed = name.split("-")
        return cls(Setup(setup), Step(first), Step(second), Timing(timing), int(seed))

    @property
    def row(self):
        return f"{self.setup}-{self.first}"

    def random(self, purpose):
        """Return a generator for one purpose, so that a new draw changes no other."""
        return Random(f"{self} {purpose}")

    @property
    def layout(self):
        """Most clusters have two servers. An exclusive disk needs fencing."""
        layouts = [Layout.TWO_FENCED] * 4 + [Layout.THREE_FENCED]
        layouts.append(Layout.THREE_FENCED if self.setup is Setup.UNIT else Layout.THREE_UNFENCED)
        return self.random("layout").choice(layouts)

    @property
    def nodes(self):
        """The node ids, in the order in which the services prefer them."""
        count = 2 if self.layout is Layout.TWO_FENCED else 3
        return self.random("nodes").sample(range(1, count + 1), count)


def all_pairs(seed):
    return [Pair(*cell, seed) for cell in product(Setup, Step, Step, Timing)]
