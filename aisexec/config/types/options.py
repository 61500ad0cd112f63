"""The parts of the configuration that services use, and the result of reading it again at run time."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final

from aisexec.config.types.cluster import NOTHING, Cluster
from aisexec.config.types.disk_identity import DiskUse
from aisexec.config.types.findings import Finding, Findings
from aisexec.config.types.quorum import QuorumOptions
from aisexec.icmap import Value
from aisexec.totem.settings import Settings
from aisexec_ipc.structure import NamedTuple

DEFAULT_PORT: Final = 5405
"""The UDP port of link 0, unless `mcastport` is set."""

COROSYNC_CONF: Final = "corosync.conf"
AMF_CONF: Final = "amf.conf"
FILE_NAMES: Final = (COROSYNC_CONF, AMF_CONF)
"""The names by which nodes refer to the configuration files, whatever their paths."""


class Right(StrEnum):
    """A permission for a restricted user. Each value is a key of the `rights` section."""

    LOOK = "look"
    LOCK = "lock"
    ORDER = "order"
    STORE = "store"
    DATA = "data"


class Principals(NamedTuple):
    """A set of user ids and group ids."""

    uids: frozenset[int] = frozenset()
    gids: frozenset[int] = frozenset()


class KeyFile(NamedTuple):
    """The file from which the key was loaded."""

    path: str
    checksum: int
    """The key's CRC-32, which only root on this node may see."""


@dataclass(frozen=True, slots=True)
class ExecutiveOptions:
    """The configuration values that the services use."""

    votequorum: bool = False
    """True if quorum.provider is corosync_votequorum."""
    quorum: QuorumOptions = field(default_factory=QuorumOptions)
    config_version: int = 0
    uids: frozenset[int] = field(default_factory=frozenset)
    gids: frozenset[int] = field(default_factory=frozenset)
    rights: Mapping[Right, Principals] = field(default_factory=dict)
    """For each right, the restricted users and groups that have it."""
    addresses: Mapping[int, str] = field(default_factory=dict)
    """The numeric address of each node by node id, in nodelist order."""
    unlisted: bool = False
    """True if there is no nodelist, so that nodes missing from `addresses` may join."""
    learned: Mapping[int, str] = field(default_factory=dict)
    """Without a nodelist, this node's address and those that it has learned, by node id. Otherwise empty."""
    links: Mapping[int, Mapping[int, str]] = field(default_factory=dict)
    """The addresses of redundant links, by node id and then link number."""
    crypto: object = None
    """The link encryption settings, if they can change at run time. Services only compare them."""
    key_file: KeyFile | None = field(default=None, repr=False)
    """The file of the key in `crypto`, if it has an absolute path."""
    authenticated: bool = False
    """True if packets are authenticated, so that only a holder of the key can send messages to the ring."""
    encrypted: bool = False
    """True if packets are encrypted as well as authenticated."""
    path: str = ""
    """The absolute path of corosync.conf."""
    files: Mapping[str, str] = field(default_factory=dict, repr=False)
    """The text of each of `FILE_NAMES` that existed when this configuration was read."""
    path_warning: str = ""
    """The warning for the status if amf.conf is not where an operator would look."""
    names: Mapping[int, str] = field(default_factory=dict)
    """The names of the nodes that have one in the nodelist, by node id."""
    keys: Mapping[str, Value] = field(default_factory=dict)
    """The configuration that the daemon starts with, as cmap keys."""

    amf: Cluster = NOTHING
    """The services and nodes that amf.conf defines. `Context.options` has the definitions in use instead."""

    @property
    def learns_nodes(self) -> bool:
        """True if the file has no nodelist."""
        return bool(self.learned)

    def address_of(self, nodeid: int) -> str | None:
        """Return a node's first address, or None if it is neither in the nodelist nor learned."""
        return self.addresses.get(nodeid) or self.learned.get(nodeid)

    def addresses_of(self, nodeid: int) -> Mapping[int, str]:
        """Return a node's addresses by link number; empty if it is neither in the nodelist nor learned."""
        if nodeid in self.links:
            return self.links[nodeid]
        address = self.address_of(nodeid)
        return {} if address is None else {0: address}


class Setting(NamedTuple):
    """A setting that a reload compares between nodes."""

    value: str
    where: str
    """The file and line, or an empty string for a default."""


@dataclass(frozen=True, slots=True)
class Reconfiguration:
    """A valid configuration that was read at run time and is ready to be applied."""

    settings: Settings
    options: ExecutiveOptions
    keys: Mapping[str, Value] = field(default_factory=dict)
    """The contents of the file as cmap keys."""
    world: object = None
    """Settings for files, sockets and logging. They are opaque here and go back to the event loop."""
    compared: Mapping[str, Setting] = field(default_factory=dict)
    """The settings that must be equal on all nodes, by name."""
    warnings: Findings = ()
    """The warnings about the files, and the changed keys that need a restart or have no effect."""
    changes: Findings = ()
    """The changed keys of corosync.conf that take effect at once."""
    acceptable: Mapping[Finding | str, str] = field(default_factory=dict)
    """The warnings that `--allow-missing` accepts for the start checks, each with its key."""
    disks: tuple[DiskUse, ...] = ()
    """The disks that the services mount on this node, if the check has searched for them."""


@dataclass(frozen=True, slots=True)
class FileTask:
    """Asks to read the configuration with some files replaced, and perhaps to install those files."""

    files: Mapping[str, str | None] = field(repr=False)
    """The new text of each file, by name. None removes the file."""
    strict: tuple[str, ...] = ()
    """The files in which a program, unit or user that this node lacks is an error."""
    installs: bool = False
    """True to write the files if the daemon could start with them. False only tests that there is room."""
    previous: Mapping[str, str | None] = field(default_factory=dict, repr=False)
    """The text that each installed file is expected to replace."""


class ConfigResult(NamedTuple):
    """The result of reading the configuration file: either errors or a reconfiguration."""

    errors: Findings
    """One message for each error, with its file, line and suggested fix."""
    reconfiguration: Reconfiguration | None
    is_installed: bool = False
    """True if the files of a `FileTask` have reached the disk."""
