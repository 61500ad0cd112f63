"""Convert the notify scripts of instances and sync groups to the hooks of their service."""

from __future__ import annotations

import shlex
from collections.abc import Sequence
from typing import Final, NamedTuple

from aisexec.config.types.cluster import HOOK_TIMEOUT
from aisexec_tools.importing.accounting import plain
from aisexec_tools.importing.keepalived.scripts import Users, command_of
from aisexec_tools.importing.keepalived.statements import Statement

HOOKS: Final = {
    "notify_master": "on_active",
    "notify_backup": "on_standby",
    "notify_fault": "on_failed",
    "notify_stop": "on_stopped",
    "notify": "on_change",
}


class _Script(NamedTuple):
    owner: Statement
    statement: Statement
    command: list[str]
    user: str


def hook_lines(service: str, owners: Sequence[Statement], users: Users) -> list[tuple[str, str]]:
    """Return the lines of a service that consists of these instances and their sync group."""
    lines = []
    for keyword, hook in HOOKS.items():
        scripts = [script for owner in owners if (script := _script(owner, keyword, users))]
        if not scripts:
            continue
        for script in scripts:
            if script.user != scripts[0].user:
                script.statement.refuse(f"the sync group's {keyword} scripts have different users")
            elif len(scripts) > 1:
                script.statement.differ(f"the sync group's {keyword} scripts run one after the other")
        scripts = [script for script in scripts if script.user == scripts[0].user]
        lines += [(hook, shlex.join(_command(service, scripts))), (f"{hook}_user", scripts[0].user)]
    return lines


def _script(owner: Statement, keyword: str, users: Users) -> _Script | None:
    statements = owner.statements(keyword)
    if not statements:
        return None
    statement = statements[0]
    for other in statements[1:]:
        other.refuse(f"keepalived runs only the first {keyword}, of line {statement.line}")
    command, account = command_of(statement, 2)
    user = users.of(statement, account) if command else ""
    if not user:
        return None
    statement.differ(f"it may run for {HOOK_TIMEOUT:g} s (hook_timeout), and what it leaves behind is killed")
    if keyword == "notify" and owner.tag == "vrrp_instance":
        statement.differ("its last argument is not this priority, but follows from the order of the nodes")
    return _Script(owner, statement, command, user)


def _command(service: str, scripts: Sequence[_Script]) -> list[str]:
    """Return one command that runs the scripts, each with the arguments that keepalived gave it."""
    first = scripts[0]
    is_general = first.statement.tag == "notify"
    has_same_arguments = not is_general or (first.owner.tag, first.owner.value) == ("vrrp_instance", service)
    if len(scripts) == 1 and has_same_arguments:
        return first.command
    parts = []
    for script in scripts:
        part, name = shlex.join(script.command), shlex.quote(plain(script.owner.value))
        if is_general:
            is_group = script.owner.tag == "vrrp_sync_group"
            part += f' GROUP {name} "$3" 0' if is_group else f' INSTANCE {name} "$3" "$4"'
        parts.append(part)
    return ["/bin/sh", "-c", "; ".join(parts), "notify"]
