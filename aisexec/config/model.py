"""The data types of the effective configuration, in which all values are derived and all names resolved."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Literal

from aisexec.config.types.cluster import NOTHING, Cluster
from aisexec.config.types.disk_identity import DiskUse
from aisexec.config.types.options import Principals, Right
from aisexec.config.types.quorum import QuorumOptions
from aisexec.net.knet.settings import KnetSettings
from aisexec.net.settings import NetworkSettings
from aisexec.totem.settings import Settings
from aisexec_ipc.structure import NamedTuple


class Derived(NamedTuple):
    """An effective Totem value with a description of its source, for `aisexec --explain`."""

    key: str
    value: int
    unit: str
    source: str


@dataclass(frozen=True, slots=True)
class Node:
    """A node of the nodelist. `address` is numeric, or the name as written if that did not resolve."""

    nodeid: int
    address: str
    name: str
    votes: int = 1


class PeerName(NamedTuple):
    """A host name that stands for another node's address on a link. A member section has `nodeid` 0."""

    nodeid: int
    link: int
    name: str
    address: str
    """The numeric address, or "" while the name does not resolve."""


@dataclass(frozen=True, slots=True)
class Network(NetworkSettings):
    """The transport settings. With knet, the inherited fields describe the first link and `knet` describes
    all.
    """

    knet: KnetSettings | None = None


@dataclass(frozen=True, slots=True)
class Quorum(QuorumOptions):
    """The effective settings of the quorum section."""

    provider: str = ""
    """The quorum provider, or "" if there is none."""
    proof_needed_by: tuple[str, ...] = ()
    """The settings that can give quorum to two partitions, so that no lease allows a takeover."""
    tie_winner: int = 0
    """The node whose half may act in an even split of the nodelist's votes, or 0 if no half may."""


@dataclass(frozen=True, slots=True)
class Destinations:
    """The log destinations of a subsystem. Priorities are syslog's, plus 8 for trace."""

    to_stderr: bool = True
    to_syslog: bool = True
    to_logfile: bool = False
    logfile: str | None = None
    logfile_priority: int = 6
    """The lowest priority that is written to the log file and to standard error."""
    syslog_priority: int = 6


@dataclass(frozen=True, slots=True)
class Logging:
    """The effective settings of the logging section."""

    default: Destinations = field(default_factory=Destinations)
    subsystems: dict[str, Destinations] = field(default_factory=dict)
    """The destinations of subsystems that override the default, keyed by upper-case name."""
    syslog_facility: str = "daemon"
    timestamp: Literal["off", "on", "hires"] = "hires"
    fileline: bool = False
    function_name: bool = False
    blackbox: bool = True
    blackbox_size: int = 1024 * 1024
    """Size of the flight recorder's ring buffer in bytes."""


@dataclass(frozen=True, slots=True)
class System:
    """The effective settings of the system section."""

    state_dir: str = "/var/lib/corosync"
    sched_rr: bool = True
    priority: int | None = None
    """The nice value to set without real-time scheduling. None leaves it unchanged."""
    move_to_root_cgroup: Literal["yes", "no", "auto"] = "auto"
    ipc_semaphores: Literal["posix", "sysv"] = "posix"


@dataclass(frozen=True, slots=True)
class Effective:
    """The complete configuration that the daemon runs with."""

    totem: Settings
    network: Network
    quorum: Quorum
    logging: Logging
    system: System
    uids: frozenset[int]
    gids: frozenset[int]
    cluster_name: str
    config_version: int
    nodes: tuple[Node, ...]
    """The nodes in nodelist order."""
    rights: Mapping[Right, Principals] = field(default_factory=dict)
    amf: Cluster = NOTHING
    """The service model built from amf.conf."""
    derived: tuple[Derived, ...] = ()
    """Every Totem timeout and constant, with its source."""
    warnings: tuple[str, ...] = ()
    disks: tuple[DiskUse, ...] = ()
    """The disks that the services mount on this node, if the check has searched for them."""
    peer_names: tuple[PeerName, ...] = ()
