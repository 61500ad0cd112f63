"""Parse the hooks of a service: the commands that run on a node when the service's state there changes."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Final

from aisexec.config.amf.building import Builder
from aisexec.config.amf.check_options import duration, user
from aisexec.config.amf.commands import argv
from aisexec.config.amf.grammar import Item
from aisexec.config.amf.local_checks import check_command
from aisexec.config.types.cluster import HOOK_TIMEOUT, Hook, LocalState

HOOKS: Final[Mapping[str, LocalState | None]] = {
    **{f"on_{state.value}": state for state in LocalState},
    "on_change": None,
}
"""The keys of the hooks, in the order in which they run."""

HOOK_KEYS: Final = (*HOOKS, *(f"{key}_user" for key in HOOKS), "hook_user", "hook_timeout")

_SIMPLE_COMMAND: Final = re.compile(r"""(?:'[^']*'|"[^"\\]*"|[^;)'"\\])+""")
"""Matches the text between the semicolons and `case` patterns of a shell script."""


def hooks_of(items: Mapping[str, Item], builder: Builder, *, is_here: bool) -> tuple[Hook, ...]:
    """Return the hooks among a service's lines. `is_here` is True if the service may run on this node."""
    for key in (key for key in HOOK_KEYS if key in items and key not in HOOKS):
        concerned = HOOKS if key.startswith("hook_") else (key.removesuffix("_user"),)
        if items.keys().isdisjoint(concerned):
            builder.problems.error(items[key].where, f"{key!r} without a hook", "remove it")
    timeout = duration(items.get("hook_timeout"), builder) or HOOK_TIMEOUT
    default_user, hooks = user(items.get("hook_user"), builder), []
    for key in (key for key in HOOKS if key in items):
        command = argv(items[key], builder.problems)
        if is_here:
            for checked in (command, *_imported_scripts(command)):
                check_command(items[key], checked, builder)
        own_user = user(items.get(f"{key}_user"), builder)
        hooks.append(Hook(HOOKS[key], command, own_user or default_user, timeout))
    return tuple(hooks)


def _imported_scripts(command: tuple[str, ...]) -> Iterator[tuple[str, ...]]:
    """Yield the commands with an absolute path in a shell wrapper from the import of keepalived.conf."""
    import shlex

    if command[:2] != ("/bin/sh", "-c") or command[3:] != ("notify",):
        return
    for words in map(shlex.split, _SIMPLE_COMMAND.findall(command[2])):
        is_as_user = words[:1] == ["/sbin/runuser"] and "--" in words
        script = words[words.index("--") + 1 :] if is_as_user else words
        if script and script[0].startswith("/"):
            yield tuple(script)
