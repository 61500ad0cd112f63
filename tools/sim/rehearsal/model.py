"""Builds a model of the cluster from its two files, without consulting DNS or the local machine."""

from __future__ import annotations

import ipaddress
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from typing import Final, NamedTuple

from aisexec.config.amf.grammar import parse as parse_amf
from aisexec.config.checks import check_sections, check_values
from aisexec.config.effective import effective
from aisexec.config.executive import executive_options
from aisexec.config.grammar import parse
from aisexec.config.keys import configuration_keys
from aisexec.config.load import Loaded
from aisexec.config.machine import IFF_UP, Machine
from aisexec.config.model import Effective
from aisexec.config.problems import Problems
from aisexec.config.resolver import IPAddress, numeric_address
from aisexec.config.schema import Values, validate
from aisexec.config.types.cluster import Cluster, Group, Kind
from aisexec.config.types.lease_length import STOPPING, lease_length
from aisexec.config.types.options import ExecutiveOptions
from aisexec.config.uidgid import UidGid
from aisexec.totem.settings import Settings
from aisexec_tools.sim.rehearsal.files import File, Files
from aisexec_tools.sim.rehearsal.relations import related

NODES_MAX: Final = 32
"""The limit of nodes in a rehearsal. Larger clusters take too long."""

INVENTED: Final = int(ipaddress.IPv4Address("198.18.0.1"))
"""The first of the dummy addresses that replace host names, which are not resolved."""

KEY: Final = bytes(128)
"""A dummy key; the cluster's real key is never read."""

BOARDS: Final = (
    "fence_ipmilan",
    "fence_ilo",
    "fence_idrac",
    "fence_drac",
    "fence_imm",
    "fence_redfish",
    "fence_ipmi",
)
"""Fence agents that use a management controller inside the machine."""


class Address(NamedTuple):
    """A simulated interface address, compatible with LocalAddress."""

    name: str
    flags: int
    address: IPAddress
    prefix: int


class Everything(Container[str]):
    """A container that claims to hold every name, so that all plug-ins count as installed."""

    def __contains__(self, name: object) -> bool:
        return True


class Link(NamedTuple):
    """One cluster network: its cables and its switch."""

    number: int
    priority: int = 1
    silence: float = 0.0
    """Seconds until a failure of the link is detected."""


@dataclass(frozen=True)
class ClusterModel:
    """The cluster that the files describe."""

    name: str
    settings: Settings
    options: Mapping[int, ExecutiveOptions]
    """The daemon options of each node, by nodeid."""
    names: Mapping[int, str]
    links: tuple[Link, ...]
    values: Values
    """The validated values of corosync.conf."""

    @property
    def services(self) -> Cluster:
        """The services that amf.conf describes."""
        return next(iter(self.options.values())).amf

    @property
    def simulated(self) -> tuple[Group, ...]:
        """The services that can be simulated: all but the self-managed and disabled ones and their users."""
        groups, out = self.services.groups, {group.number for group in self.self_managed}
        out |= {group.number for group in groups if not group.enabled}
        while more := {group.number for group in groups if out & {*group.beside, *group.needs}} - out:
            out |= more
        return tuple(group for group in groups if group.number not in out)

    @property
    def left_out(self) -> tuple[Group, ...]:
        """The services that cannot be simulated."""
        return tuple(group for group in self.services.groups if group not in self.simulated)

    @property
    def self_managed(self) -> tuple[Group, ...]:
        """The services whose roles other programs control: replicated, external or following a leader."""
        services = self.services
        return tuple(
            group
            for group in services.groups
            if group.leader_check
            or any(
                component.standby or component.kind is Kind.EXTERNAL
                for number in group.units
                for component in services.units[number].components
            )
        )

    @property
    def related(self) -> tuple[tuple[str, str], ...]:
        """Pairs of services that should share a node but are not configured to."""
        return related(self.services, self.simulated)

    @property
    def lease(self) -> float:
        """Seconds until other nodes may take over a lost node's services."""
        return lease_length(self.settings.token, self.settings.consensus, self.settings.lease) + STOPPING

    @property
    def two_node(self) -> bool:
        """True if each of two nodes has quorum on its own."""
        return next(iter(self.options.values())).quorum.two_node

    @property
    def fence_agents(self) -> list[str]:
        """The file names of the fence agents and fence commands."""
        amf = self.values.one("amf")
        commands = [amf.value("fence"), *(device.value("agent") for device in amf.all("fence_device"))]
        return [command.split()[0].rpartition("/")[2] for command in commands if command]


def read(files: Files) -> tuple[Loaded, ClusterModel | None]:
    """Parse the files. The model is None if there are errors, which the first result then lists."""
    loaded = load_texts(files.corosync, files.amf)
    listed = loaded.values.one("nodelist").all("node")
    if loaded.readable and not loaded.errors:
        _check_size(loaded, listed)
    if not loaded.readable or loaded.errors:
        return loaded, None
    configs = _each(loaded, listed)
    if configs is None:
        return loaded, None
    return loaded, _model(loaded, configs)


@lru_cache(maxsize=64)
def model_of(files: Files) -> ClusterModel | None:
    """Return the cached model of the files, or None if they have errors."""
    return read(files)[1]


def load_texts(corosync: File, services: File | None) -> Loaded:
    """Parse and validate in-memory files, as aisexec.config.load does for files on disk."""
    name, problems = corosync.name, Problems()
    root, syntax = parse(corosync.text, name)
    values, wrong = validate(root)
    readable = not syntax.errors
    problems.found += syntax.found + (wrong.found if readable else [])
    amf = None
    if readable:
        check_sections(root, problems)
        check_values(values, problems)
        amf = None if services is None else parse_amf(services.text, services.name, problems)
    return Loaded(name, root, values, UidGid(), amf, problems, readable)


def _check_size(loaded: Loaded, listed: Sequence[Values]) -> None:
    where = loaded.values.one("nodelist").where
    if not listed:
        what = "a rehearsal needs a nodelist"
        loaded.problems.error(where, what, "write one: nodelist { node { ... } }")
    elif len(listed) > NODES_MAX:
        what = f"{len(listed)} nodes: a rehearsal supports at most {NODES_MAX}"
        loaded.problems.error(where, what, "remove nodes that are equivalent to others")


def _each(loaded: Loaded, listed: Sequence[Values]) -> list[Effective] | None:
    """Return the effective configuration of each node, or None if one has errors."""
    found = []
    invented: dict[str, IPAddress] = {}

    def resolve(name: str) -> list[IPAddress]:
        if (numeric := numeric_address(name)) is not None:
            return [numeric]
        return [invented.setdefault(name, ipaddress.IPv4Address(INVENTED + len(invented)))]

    for node in listed:
        texts = [text for link in range(8) if (text := node.value(f"ring{link}_addr"))]
        config = effective(loaded, machine_with(node.value("name") or (texts or [""])[0], texts, resolve))
        if config is None:
            return None
        found.append(config)
    return found


def machine_with(name: str, texts: Sequence[str], resolve: object) -> Machine:
    """Return a machine with this host name and these addresses, on which everything is installed."""
    addresses = [
        Address(f"eth{place}", IFF_UP, resolve(text)[0], 24)  # type: ignore[operator]
        for place, text in enumerate(texts)
    ]
    return Machine(
        hostname=name,
        addresses=addresses,
        resolve=resolve,  # type: ignore[arg-type]
        read_key=lambda path: KEY,
        crypto_models=Everything(),
        compressions=Everything(),
    )


def _model(loaded: Loaded, configs: Sequence[Effective]) -> ClusterModel:
    first = configs[0]
    knet = first.network.knet
    links: tuple[Link, ...] = (Link(0),)
    if knet is not None:
        links = tuple(Link(link.number, link.priority, link.ping_timeout) for link in knet.links)
    options = {}
    for config in configs:
        keys = configuration_keys(loaded, config)
        options[config.network.nodeid] = replace(executive_options(config), keys=keys, unlisted=False)
    listed = loaded.values.one("nodelist").all("node")
    names = {
        node.nodeid: node.name or written.value(f"ring{min(link.number for link in links)}_addr")
        for node, written in zip(first.nodes, listed, strict=True)
    }
    return ClusterModel(first.cluster_name, first.totem, options, names, links, loaded.values)
