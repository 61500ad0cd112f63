"""What the simulated operator has seen and done. `History.logbook` holds these entries, oldest first."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from aisexec_ipc.status.health import ClusterHealth

STEPS_MAX: Final = 5
"""The number of next steps after which a cluster must serve."""


class Command(NamedTuple):
    """A command that ran on a node from `at` to `until`."""

    at: float
    until: float
    nodeid: int
    argv: tuple[str, ...]
    status: int
    output: str
    errors: str


class Refusal(NamedTuple):
    """A command that the status had advised has failed."""

    command: Command


class Risk(NamedTuple):
    """The operator has accepted the loss of data that was written before `at`."""

    at: float
    what: str


class Forced(NamedTuple):
    """The operator has followed the advice to promote the replica on `nodeid`, and to accept the loss."""

    at: float
    nodeid: int
    lacking: Mapping[int, int]
    """For each replica that could have been chosen, the number of acknowledged rows that it lacks."""


class Fenced(NamedTuple):
    """A fence device has cut the power of a running machine."""

    at: float
    nodeid: int
    caller: int


class Recovery(NamedTuple):
    """The operator has followed the status from `at`, until the cluster served or no step was left."""

    at: float
    until: float
    steps: tuple[str, ...]
    """The steps that were taken while the cluster did not serve."""
    lack: str
    """What the cluster did not do in the end, or "" if it served."""
    status: ClusterHealth | None
    """The last status that the operator has read."""
    needs_no_operator: bool
    """True if a majority of the nodes ran with intact disks, and nothing else called for an operator."""
    stored: frozenset[bytes]
    """The keys of the store that were on some disk at the beginning."""
    shown: frozenset[bytes]
    """The keys that the store had in the end."""


class Move(NamedTuple):
    """A row of `aisctl node what-if`. `target` is 0 if the service does not fail over by itself."""

    service: str
    target: int
    seconds: float
    needs_operator: bool


class Outage(NamedTuple):
    """A node of a healthy cluster was disconnected for a moment at `at`, and watched until `until`."""

    at: float
    until: float
    nodeid: int
    seconds: float


class Trial(NamedTuple):
    """The power of a node was cut at `at`, and the cluster was left alone until `until`."""

    at: float
    until: float
    nodeid: int
    services: tuple[str, ...]
    """The services that ran on the node."""
    status: ClusterHealth
    """The status just before, which had not changed for a while."""
    moves: tuple[Move, ...]
    slowness: float
    """The seconds that the simulated network, arbiter and fence devices may add to a prediction."""


Entry = Command | Refusal | Risk | Forced | Fenced | Recovery | Outage | Trial
