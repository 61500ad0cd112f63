"""Convert the configuration to cmap keys, with the names and types that corosync uses for the same file.

This includes derived values: the effective timeouts (runtime.config.*), default addresses and node ids, and
the admitted users (uidgid.config.*).
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from functools import cache

from aisexec.config.fence_keys import device_keys
from aisexec.config.grammar import Item, Section
from aisexec.config.kinds import dscp, milliseconds
from aisexec.config.links import link_token
from aisexec.config.load import Loaded
from aisexec.config.model import Effective, System
from aisexec.config.schema import keys as schema_keys
from aisexec.config.store_pause import pause_key
from aisexec.config.uidgid import UidGid
from aisexec.icmap import Value, i32, is_key, text, u8, u16, u32, u64

Make = Callable[[int], Value]

MAKERS: dict[str, Make] = {"u8": u8, "u16": u16, "i32": i32, "u32": u32, "u64": u64}
"""The cmap value constructor for each numeric schema type. All other types are stored as strings."""

TEXTS = frozenset({"logging", "pload", "timeout", "totem.timeout"})
"""Sections whose values are all stored as strings, whatever their schema type."""

NOT_OF_A_LINK = frozenset({"linknumber", "ringnumber"})
"""Keys of an interface section that identify the link and are not stored under its number."""

KNET_PONG_COUNT = 2
NOT_SHOWN = frozenset({"token_coefficient", "netmtu"})
"""Derived values for which corosync has no runtime.config key."""

Pair = tuple[str, Value]


def configuration_keys(loaded: Loaded, config: Effective) -> dict[str, Value]:
    """Return all cmap keys for an error-free configuration.

    Keys with names that cmap rejects (shorter than 3 characters) are omitted.
    """
    keys: dict[str, Value] = {}
    for section in loaded.root.sections:
        keys.update(_section(section))
    keys.update(_nodes(loaded.root.named("nodelist")))
    keys.update((item.key, text(item.text)) for item in loaded.root.items)
    keys.update(device_keys(loaded.values))
    keys.update(_admitted(loaded.admitted))
    keys.update(_derived(config, keys))
    keys.update(pause_key(loaded.values, config))
    return {key: value for key, value in keys.items() if is_key(key)}


def _section(section: Section) -> Iterator[Pair]:
    special = SPECIAL.get(section.path)
    if special is not None:
        yield from special(section)
        return
    for item in section.items:
        yield f"{section.path}.{item.key}", _value(section.path, item)
    for child in section.sections:
        yield from _section(child)


def _value(path: str, item: Item) -> Value:
    if item.key == "poll_period" and path.startswith("resources."):
        return u64(int(item.text))
    if (path, item.key) == ("totem", "ip_dscp"):
        return u8(dscp(item.text) or 0)
    if _kinds().get((path, item.key)) == "duration":
        return u32(milliseconds(item.text))
    make = None if path in TEXTS else MAKERS.get(_kinds().get((path, item.key), ""))
    return text(item.text) if make is None else make(int(item.text))


@cache
def _kinds() -> dict[tuple[str, str], str]:
    """Return the schema type of each (section, key)."""
    return {(info.section, info.key): info.kind for info in schema_keys()}


def _nodes(nodelists: list[Section]) -> Iterator[Pair]:
    nodes = [node for nodelist in nodelists for node in nodelist.named("node")]
    for position, node in enumerate(nodes):
        for item in node.items:
            yield f"nodelist.node.{position}.{item.key}", _value(node.path, item)


def _interface(section: Section) -> Iterator[Pair]:
    number = next((int(item.text) for item in reversed(section.items) if item.key == "linknumber"), 0)
    for item in section.items:
        if (section.path, item.key) in _kinds() and item.key not in NOT_OF_A_LINK:
            yield f"totem.interface.{number}.{item.key}", _value(section.path, item)
        elif item.key != "linknumber":
            yield f"totem.interface.{item.key}", text(item.text)
    members = [item for member in section.named("member") for item in member.items]
    for position, item in enumerate(reversed(members)):  # corosync numbers them in reverse order
        yield f"totem.interface.{number}.member.{position}", text(item.text)


def _logger_subsys(section: Section) -> Iterator[Pair]:
    """Yield the keys of a logger_subsys section. As in corosync, the first of two duplicate keys wins."""
    name = next((item.text for item in reversed(section.items) if item.key == "subsys"), "")
    yield from _first_wins(section, f"logging.logger_subsys.{name}", without={"subsys"})
    yield f"logging.logger_subsys.{name}.subsys", text(name)


def _logging_daemon(section: Section) -> Iterator[Pair]:
    subsys = next((item.text for item in reversed(section.items) if item.key == "subsys"), None)
    name = next((item.text for item in reversed(section.items) if item.key == "name"), "")
    if name == "corosync":
        prefix = "logging" if subsys is None else f"logging.logger_subsys.{subsys}"
    else:
        prefix = f"logging.logging_daemon.{name}" + ("" if subsys is None else f".{subsys}")
    yield from _first_wins(section, prefix, without={"subsys", "name"})
    if subsys is not None:
        yield f"{prefix}.subsys", text(subsys)
    if name != "corosync":
        yield f"{prefix}.name", text(name)


def _first_wins(section: Section, prefix: str, without: set[str]) -> Iterator[Pair]:
    for item in reversed(section.items):
        if item.key not in without:
            yield f"{prefix}.{item.key}", text(item.text)


def _nothing(section: Section) -> Iterator[Pair]:
    return iter(())


SPECIAL: dict[str, Callable[[Section], Iterator[Pair]]] = {
    "amf.fence_device": _nothing,
    "nodelist": _nothing,
    "totem.interface": _interface,
    "logging.logger_subsys": _logger_subsys,
    "logging.logging_daemon": _logging_daemon,
    "uidgid": _nothing,
}
"""Converters for the sections whose cmap keys are not simply named after their path."""


def _admitted(admitted: UidGid) -> Iterator[Pair]:
    for uid in sorted(admitted.uids):
        yield f"uidgid.config.uid.{uid}", u8(1)
    for gid in sorted(admitted.gids):
        yield f"uidgid.config.gid.{gid}", u8(1)


def _derived(config: Effective, written: dict[str, Value]) -> Iterator[Pair]:
    network = config.network
    local = next((i for i, node in enumerate(config.nodes) if node.nodeid == network.nodeid), None)
    if local is not None:
        yield "nodelist.local_node_pos", u32(local)
    # it may come from the environment, and tools read it from cmap
    if config.system.state_dir != System().state_dir:
        yield "system.state_dir", text(config.system.state_dir)
    for position, node in enumerate(config.nodes):
        yield f"nodelist.node.{position}.nodeid", u32(node.nodeid)
    if network.knet is not None:
        for each in network.knet.links:
            address = written[f"nodelist.node.{local}.ring{each.number}_addr"]
            yield f"totem.interface.{each.number}.bindnetaddr", address
        yield from _runtime_keys(config, written)
        return
    link = "totem.interface.0"
    if local is not None:
        yield f"{link}.bindnetaddr", written[f"nodelist.node.{local}.ring0_addr"]
    if network.mcast_address:
        yield f"{link}.mcastaddr", written.get(f"{link}.mcastaddr", text(network.mcast_address))
        yield f"{link}.mcastport", u16(network.port)
    yield from _runtime_keys(config, written)


def _runtime_keys(config: Effective, written: dict[str, Value]) -> Iterator[Pair]:
    numbers = {number.key: number.value for number in config.derived if number.key not in NOT_SHOWN}
    for key, number in numbers.items():
        yield f"runtime.config.totem.{key}", u32(number)
    yield "runtime.config.totem.block_unlisted_ips", u32(config.network.block_unlisted_ips)
    cancel = config.totem.cancel_token_hold_on_retransmit
    yield "runtime.config.totem.cancel_token_hold_on_retransmit", u32(cancel)
    for key, default in KNET_DEFAULTS.items():  # present with every transport, because scripts compare them
        value = written.get(f"totem.{key}", default)
        zero = key == "knet_pmtud_interval" and value == u32(0)
        yield f"runtime.config.totem.{key}", default if zero else value
    links = (0,) if config.network.knet is None else [link.number for link in config.network.knet.links]
    token = link_token(numbers["token"], numbers["early_token"], len(links))
    for link in (f"totem.interface.{number}" for number in links):
        pongs = _number(written, f"{link}.knet_pong_count") or KNET_PONG_COUNT
        timeout = _number(written, f"{link}.knet_ping_timeout") or token // pongs
        interval = _number(written, f"{link}.knet_ping_interval") or token // (2 * pongs)
        yield f"runtime.config.{link}.knet_ping_timeout", u32(timeout)
        yield f"runtime.config.{link}.knet_ping_interval", u32(interval)
    for each in () if config.network.knet is None else config.network.knet.links:
        yield f"runtime.config.totem.interface.{each.number}.mcastport", u16(each.port)


KNET_DEFAULTS = {
    "knet_pmtud_interval": u32(30),
    "knet_mtu": u32(0),
    "knet_compression_threshold": u32(0),
    "knet_compression_level": i32(0),
    "knet_compression_model": text("none"),
}


def _number(keys: dict[str, Value], key: str) -> int:
    return keys[key].number if key in keys else 0
