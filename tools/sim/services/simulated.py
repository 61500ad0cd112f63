"""Describes what the simulator needs for a service: its clients, workload, checkers and mutations."""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from aisexec.config.types.options import ExecutiveOptions
from aisexec.icmap import Value
from aisexec_tools.sim.cluster.history import History
from aisexec_tools.sim.plans.mutation import Mutation
from aisexec_tools.sim.plans.step import Step, Times, Worker
from aisexec_tools.sim.programs.caller import Caller

Handle = tuple[int, int]
"""A client's pid, and the client's own number for an object that it has open."""


@dataclass(frozen=True)
class References:
    """Extracts open-handle counts from a node's snapshot, so that a checker can compare them across nodes."""

    here: Callable[[Any], Mapping[Any, int]]
    """Return how often the node's own clients have each object open."""
    by: Callable[[Any, int], Mapping[Any, int]]
    """Return how often the snapshot says that the node with the given id has each object open."""


def _nothing_left(held: Any, clock: int) -> Iterator[str]:
    return iter(())


@dataclass(frozen=True)
class SimulatedService:
    """The simulator's description of one service. Only the first three fields are required."""

    program: type[Caller]
    uses: str
    """What the service's clients do, phrased to complete "programs that ..."."""
    draw_work: Callable[[Worker], list[Step]]
    """Return the random plan steps of one client."""
    snapshot: Callable[[Any, Mapping[int, int]], Any] | None = None
    """Return a snapshot of an engine's state for the checkers, given the pids of its clients."""
    leaks: Callable[[Any, int], Iterator[str]] = _nothing_left
    """Describe the leaks in a snapshot taken, at the given time, after all clients have exited."""
    references: References | None = None
    waits_in_the_end: Callable[[History], bool] = lambda history: False
    """Return True if calls may rightly stay unanswered at the end of the run, for lack of quorum."""
    checkers: tuple[Callable[[History], None], ...] = ()
    mutations: Mapping[str, Mutation] = field(default_factory=dict)
    keeps_for_absent_node: Callable[[History], bool] = lambda history: False
    """Return True if the state of a node that is down at the end has to stay until an operator acts."""
    configure: Callable[[ExecutiveOptions, Sequence[int]], ExecutiveOptions] = lambda options, nodes: options
    """Adjust the nodes' options for runs that include clients of this service."""
    keys: Callable[[int], Mapping[str, Value]] = lambda seed: {}
    """Return the service's cmap keys for the run with a given seed."""
    draw_scenarios: Callable[[random.Random, Sequence[int], Times], list[Step]] = lambda *_: []
    """Return random scenarios of several clients and faults, used in the service's own profile."""
    sample: Callable[[Any], Any] | None = None
    """Return what an engine tells operators now. The simulator records that periodically."""

    @property
    def name(self) -> str:
        """The service's name, which is that of its socket."""
        return self.program.service
