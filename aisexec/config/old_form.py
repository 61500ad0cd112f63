"""Translate a file without a nodelist, as OpenAIS and corosync 1.x wrote it, into today's keys.

The translation changes the parse tree, so validation, cmap and a reload need to know only one form. Files
with a nodelist are never translated: corosync 3 ignores these keys there.

For OpenAIS and corosync 1.x, a file without a nodelist may omit `version`, repeat `logoutput`, and have a
`timeout` section. `bindnetaddr`, `mcastaddr` and `mcastport` may be in section `totem` or `interface`.
Without a nodelist, a node learns the addresses of up to 1024 nodes.
"""

from __future__ import annotations

from typing import Final

from aisexec.config.grammar import Item, Section
from aisexec.config.problems import Problems
from aisexec.exit_codes import ExitCode

INTERFACE_KEYS: Final = ("bindnetaddr", "mcastaddr", "mcastport")
"""The keys of an interface section that OpenAIS had directly in section totem."""

LOG_OUTPUTS: Final = {"file": "to_logfile", "stderr": "to_stderr", "syslog": "to_syslog"}
"""The key that each value of `logoutput` switches on."""


def translate(root: Section, problems: Problems) -> None:
    """Rewrite the tree in place if it has no nodelist."""
    if any(nodelist.named("node") for nodelist in root.named("nodelist")):
        return
    totems = root.named("totem")
    for totem in totems:
        _move_addresses(totem)
    if totems:
        _add_defaults(totems)
    for logging in root.named("logging"):
        _select_outputs(logging, problems)


def _move_addresses(totem: Section) -> None:
    moved = [item for item in totem.items if item.key in INTERFACE_KEYS]
    if moved:
        totem.items = [item for item in totem.items if item not in moved]
        totem.sections.insert(0, Section("interface", "totem.interface", moved[0].where, moved))


def _add_defaults(totems: list[Section]) -> None:
    defaults = {"version": "2", "transport": "udp"}
    items = (item for totem in totems for interface in totem.named("interface") for item in interface.items)
    if any(item.key == "bindnetaddr" and ":" in item.text for item in items):
        defaults["ip_version"] = "ipv6"
    written, first = {item.key for totem in totems for item in totem.items}, totems[0]
    first.items += [Item(key, text, first.where) for key, text in defaults.items() if key not in written]


def _select_outputs(logging: Section, problems: Problems) -> None:
    """Replace the `logoutput` lines. A destination that none of them names is switched off."""
    outputs = {item.text: item for item in logging.items if item.key == "logoutput"}
    if not outputs:
        return
    logging.items = [item for item in logging.items if item.key != "logoutput"]
    written = {item.key for item in logging.items}
    for name, key in LOG_OUTPUTS.items():
        if key not in written:
            where = outputs[name].where if name in outputs else logging.where
            logging.items.append(Item(key, "yes" if name in outputs else "no", where))
    for name, item in outputs.items():
        if name not in LOG_OUTPUTS:
            what, write = f"logging.logoutput: {name!r} is not a destination", "write file, stderr or syslog"
            problems.error(item.where, what, write, ExitCode.LOG_CONFIG_READ)
        elif name == "file" and "logfile" not in written:
            what, write = "logoutput is file, but there is no logfile", "write 'logfile: PATH'"
            problems.error(item.where, what, write, ExitCode.LOG_CONFIG_READ)
