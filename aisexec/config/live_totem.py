"""Derive the Totem settings from cmap keys, which clients may change at run time (cmap_keys(7))."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field
from functools import cache

from aisexec.config.grammar import Item, Section
from aisexec.config.problems import Problem, Problems, Where
from aisexec.config.schema import KeyInfo, keys, validate
from aisexec.config.timing import Timing
from aisexec.icmap import Icmap, Value, ValueType, u32
from aisexec.totem.settings import Settings

NOT_SHOWN = frozenset({"token_coefficient", "netmtu"})


@dataclass(slots=True)
class LiveTotem:
    """The Totem settings derived from cmap. `settings` is None if the keys are invalid."""

    settings: Settings | None
    block_unlisted_ips: bool
    problems: list[Problem]
    keys: dict[str, Value] = field(default_factory=dict)
    """The runtime.config.totem.* keys, which publish the effective values."""


def live_totem(written: Mapping[str, Value], nodes: int) -> LiveTotem:
    """Derive the settings from the result of `written_keys()` and the number of nodes that have an address.

    As in corosync, a key with the wrong type or an unknown choice is ignored.
    """
    section = Section("totem", "totem", Where("cmap"), [Item("version", "2", Where("cmap"))])
    for key, value in written.items():
        info = _live().get(key)
        if info is None:
            continue
        if info.kind == "u32" and value.type is ValueType.U32:
            section.items.append(Item(info.key, str(value.number), Where(key)))
        elif info.kind == "choice" and value.type is ValueType.STRING and value.text in info.options:
            section.items.append(Item(info.key, value.text, Where(key)))
    root = Section("", "", Where("cmap"), sections=[section])
    values, wrong = validate(root)
    timing = Timing(values, nodes)
    found = Problems()
    timing.check(found)
    totem = values.one("totem")
    block = totem.value("block_unlisted_ips") == "yes"
    problems = [*wrong.found, *found.found]
    if any(not problem.warning for problem in problems):
        return LiveTotem(None, block, problems)
    settings = timing.settings()
    shown = {
        f"runtime.config.totem.{number.key}": u32(number.value)
        for number in timing.derived.values()
        if number.key not in NOT_SHOWN
    }
    shown["runtime.config.totem.block_unlisted_ips"] = u32(block)
    cancel = settings.cancel_token_hold_on_retransmit
    shown["runtime.config.totem.cancel_token_hold_on_retransmit"] = u32(cancel)
    return LiveTotem(settings, block, problems, shown)


def written_keys(map: Icmap) -> dict[str, Value]:
    """Return the cmap keys that `live_totem()` reads, without scanning any others that clients have added."""
    return {key: value for key in _live() if (value := map.get(key)) is not None}


@cache
def _live() -> dict[str, KeyInfo]:
    """Return the schema entries of the relevant totem keys, sorted and keyed by cmap name."""
    return {
        f"totem.{info.key}": info
        for info in sorted(keys(), key=lambda info: info.key)
        if info.section == "totem"
        and (info.change == "live" or info.key in ("link_mode", "netmtu", "transport"))
    }
