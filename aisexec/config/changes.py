"""Compare two configuration files, and report when each difference takes effect."""

from __future__ import annotations

from collections.abc import Iterator
from enum import Enum
from functools import cache
from typing import Final

from aisexec.config.grammar import Item, Section
from aisexec.config.problems import Where
from aisexec.config.schema import OLD_SECTIONS, keys, open_sections, section_docs, transport_named
from aisexec.config.secrets import NOT_SHOWN, SECRET, may_be_secret
from aisexec.config.types.findings import Finding
from aisexec_ipc.structure import NamedTuple

_AGREED_KEYS: Final = ("totem.lease", "amf.fence_required", "amf.two_node_takeover", "lck.two_node_takeover")
"""The keys that only propose a rule to the ledger. The stricter value applies until the members commit it."""


class Effect(Enum):
    """When a changed key takes effect."""

    NOW = "in force now"
    AGREED = "takes effect up to one lease after all nodes have reloaded"
    RESTART = "takes effect when the daemon is restarted"
    NEVER = "has no effect"
    OTHERS = "is now in cmap; the program that reads it may need a restart"
    """The key is not in the schema, but a program such as corosync-qdevice may read it."""

    @property
    def is_warning(self) -> bool:
        """True if the change does not do now what its author expects."""
        return self in (Effect.RESTART, Effect.NEVER)


class Change(NamedTuple):
    """A key that was added, removed or changed. `old` and `new` are the literal values, or None if absent."""

    where: Where
    """The key's position in the new file, or in the old file if it was removed."""
    name: str
    old: str | None
    new: str | None
    effect: Effect

    def finding(self) -> Finding:
        """Return the change as a node reports it."""
        old = "not set" if self.old is None else self.old
        new = "removed" if self.new is None else self.new
        return Finding(*self.where, f"{self.name}: {old} -> {new}", effect=self.effect.value)

    def __str__(self) -> str:
        return str(self.finding())


def changes(old: Section, new: Section) -> list[Change]:
    """Return all differences between two parsed files, sorted by position."""
    before, after = dict(_flat(old)), dict(_flat(new))
    transport = _transport(old)
    found = []
    for name, (path, item) in {**before, **after}.items():
        was = before[name][1].text if name in before else None
        now = item.text if name in after else None
        if was != now:
            is_secret = any(may_be_secret(text or "") for text in (was, now))  # the key may be misspelt
            if is_secret or (path, item.key) in SECRET:
                was, now = was and NOT_SHOWN, now and NOT_SHOWN
            effect = _effect(path, item.key, transport)
            if name in _AGREED_KEYS or (name == "amf.fence" and not now):
                effect = Effect.AGREED
            found.append(Change(item.where, name, was, now, effect))
    return sorted(found, key=lambda change: (change.where.file, change.where.line))


def _flat(root: Section, name: str = "") -> Iterator[tuple[str, tuple[str, Item]]]:
    """Yield every key under a name that identifies it in both files, whatever the order of sections."""
    repeated: dict[str, int] = {}
    for item in root.items:
        repeated[item.key] = count = repeated.get(item.key, 0) + 1
        again = f"[{count}]" if count > 1 else ""
        yield f"{name}.{item.key}{again}" if name else item.key, (root.path, item)
    seen: dict[str, int] = {}
    for child in root.sections:
        label = _label(child)
        seen[label] = count = seen.get(label, 0) + 1
        if count > 1 and label != child.name:
            label += f"#{count}"
        yield from _flat(child, f"{name}.{label}" if name else label)


def _label(section: Section) -> str:
    """Name a repeatable section by its identifying key, such as nodeid, and not by its position."""
    for key in ("nodeid", "ring0_addr", "subsys", "linknumber", "ringnumber"):
        for item in section.items:
            if item.key == key and section.name in ("node", "logger_subsys", "logging_daemon", "interface"):
                return f"{section.name}[{item.text}]"
    for item in section.items if section.name == "fence_device" else ():
        if item.key == "name":
            return f"{section.name}[{item.text}]"
    return section.name


def _transport(root: Section) -> str:
    """Return the transport that a daemon started with this file uses."""
    written = [item.text for totem in root.named("totem") for item in totem.items if item.key == "transport"]
    return transport_named(written[-1]) if written else "knet"


@cache
def _known(transport: str) -> dict[tuple[str, str], str]:
    return {(info.section, info.key): info.change_on(transport) for info in keys()}


def _effect(path: str, key: str, transport: str) -> Effect:
    change = _known(transport).get((path, key))
    if change in ("live", "reload"):
        return Effect.NOW
    if change is None and _is_for_others(path):
        return Effect.OTHERS
    return Effect.RESTART if change == "start" else Effect.NEVER


def _is_for_others(path: str) -> bool:
    """Return True if a key in this section that the schema does not list is more than a mistake."""
    if not path or any(f"{path}.".startswith(f"{old}.") for old in OLD_SECTIONS):
        return False
    return path in open_sections() or path not in section_docs()
