"""What the services need of the configuration, and what a configuration read at run time brings."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import NamedTuple

from aisexec.icmap import Value
from aisexec.services.amf.model import NOTHING, Cluster
from aisexec.services.votequorum.options import QuorumOptions
from aisexec.totem.settings import Settings


class Right(StrEnum):
    """Of users who may not do everything: a key of section rights."""

    LOOK = "look"
    LOCK = "lock"
    ORDER = "order"


class Named(NamedTuple):
    """Users and groups."""

    uids: frozenset[int] = frozenset()
    gids: frozenset[int] = frozenset()


@dataclass(frozen=True, slots=True)
class ExecutiveOptions:
    """What the services need of the configuration."""

    votequorum: bool = False
    """quorum.provider is corosync_votequorum."""
    quorum: QuorumOptions = field(default_factory=QuorumOptions)
    config_version: int = 0
    uids: frozenset[int] = field(default_factory=frozenset)
    gids: frozenset[int] = field(default_factory=frozenset)
    rights: Mapping[Right, Named] = field(default_factory=dict)
    """Of users who may do this and nothing else."""
    addresses: Mapping[int, str] = field(default_factory=dict)
    """Numeric address of every node of the nodelist by nodeid, in the nodelist's order."""
    unlisted: bool = False
    """There may be nodes that are not among these: without a nodelist anybody can come."""
    links: Mapping[int, Mapping[int, str]] = field(default_factory=dict)
    """With redundant links: addresses of every node by nodeid, then by the number of the link."""
    crypto: object = None
    """How links are encrypted, where that can change while they are used: compared, not looked at."""
    names: Mapping[int, str] = field(default_factory=dict)
    """Of those nodes that have one there."""
    keys: Mapping[str, Value] = field(default_factory=dict)
    """The configuration that the executive starts with, as keys of the map."""

    amf: Cluster = NOTHING
    """What amf.conf describes."""

    def addresses_of(self, nodeid: int) -> Mapping[int, str]:
        """By the number of the link; empty for a node that is not in the nodelist."""
        if nodeid in self.links:
            return self.links[nodeid]
        return {0: self.addresses[nodeid]} if nodeid in self.addresses else {}


@dataclass(frozen=True, slots=True)
class Reconfiguration:
    """A configuration file that was read and found good while the executive runs."""

    settings: Settings
    options: ExecutiveOptions
    keys: Mapping[str, Value] = field(default_factory=dict)
    """What the file says, as keys of the map."""
    world: object = None
    """What concerns files, sockets and the log: handed back to the driver when it takes effect."""


class ConfigResult(NamedTuple):
    """What came of reading the configuration file: a reconfiguration, or else what is wrong."""

    errors: tuple[str, ...]
    """file:line: what is wrong, what to write instead."""
    reconfiguration: Reconfiguration | None
