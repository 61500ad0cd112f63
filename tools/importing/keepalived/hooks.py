"""Convert the notify scripts of instances and sync groups to the hooks of their service."""

from __future__ import annotations

import shlex
from collections.abc import Iterable, Mapping, Sequence
from typing import Final, NamedTuple

from aisexec.config.types.cluster import HOOK_TIMEOUT
from aisexec.config.types.stop_cause import StopCause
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

_STATE_OF_CAUSE: Final = {StopCause.FAULT.value: "FAULT", StopCause.OPERATOR.value: "BACKUP"}
"""keepalived's state for each stop that the daemon survives. keepalived reports STOP only when it exits."""


class _Script(NamedTuple):
    owner: Statement
    statement: Statement
    command: list[str]
    user: str


def hook_lines(owners: Sequence[Statement], users: Users) -> list[tuple[str, str]]:
    """Return the lines of a service that consists of these instances and their sync group."""
    by_keyword = {keyword: _scripts(owners, keyword, users) for keyword in HOOKS}
    lines = []
    for keyword, hook in HOOKS.items():
        if keyword == "notify_stop":
            command, user = _stop_hook(by_keyword)
        elif scripts := by_keyword[keyword]:
            command = _change_command(scripts) if keyword == "notify" else _command(scripts)
            user = scripts[0].user
        else:
            continue
        if command:
            lines += [(hook, shlex.join(command)), (f"{hook}_user", user)]
    return lines


def _scripts(owners: Sequence[Statement], keyword: str, users: Users) -> list[_Script]:
    """Return the scripts of one keyword. They all have the same user."""
    scripts = [script for owner in owners if (script := _script(owner, keyword, users))]
    for script in scripts:
        if script.user != scripts[0].user:
            script.statement.refuse(f"the sync group's {keyword} scripts have different users")
        elif len(scripts) > 1:
            script.statement.differ(f"the sync group's {keyword} scripts run one after the other")
    return [script for script in scripts if script.user == scripts[0].user]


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
    if keyword in ("notify", "notify_stop"):
        statement.differ("a shutdown does not run it if the service is already stopped on that node")
    return _Script(owner, statement, command, user)


def _command(scripts: Sequence[_Script]) -> list[str]:
    """Return one command that runs scripts which get no further arguments."""
    if len(scripts) == 1:
        return scripts[0].command
    return _shell(shlex.join(script.command) for script in scripts)


def _change_command(scripts: Sequence[_Script]) -> list[str]:
    """Return one command that runs the `notify` scripts, each with the arguments that keepalived gave it."""
    branches = {cause: f"state={state}" for cause, state in _STATE_OF_CAUSE.items()}
    parts = [_by_cause(branches | {"*": "state=$3"})]
    for script in scripts:
        name = shlex.quote(plain(script.owner.value))
        is_group = script.owner.tag == "vrrp_sync_group"
        arguments = f'GROUP {name} "$state" 0' if is_group else f'INSTANCE {name} "$state" "$4"'
        parts.append(f"{shlex.join(script.command)} {arguments}")
    return _shell(parts)


def _stop_hook(by_keyword: Mapping[str, Sequence[_Script]]) -> tuple[list[str], str]:
    """Return the command and the user of `on_stopped`. The command is empty if no stop has a script."""
    states = {**_STATE_OF_CAUSE, "*": "STOP"}
    by_cause = {cause: by_keyword[f"notify_{state.lower()}"] for cause, state in states.items()}
    users = {scripts[0].user for scripts in by_cause.values() if scripts}
    if not users:
        return [], ""
    # A hook has one user, and only root can become each script's own.
    user = users.pop() if len(users) == 1 else "root"
    branches = {}
    for cause, scripts in by_cause.items():
        branches[cause] = "; ".join(shlex.join(_as_own_user(script, user)) for script in scripts)
    return _shell([_by_cause(branches)]), user


def _as_own_user(script: _Script, hook_user: str) -> list[str]:
    if script.user == hook_user:
        return script.command
    script.statement.differ("on_stopped starts it through runuser, because its scripts have different users")
    name, _, group = script.user.partition(":")
    return ["/sbin/runuser", "-u", name, *(("-g", group) if group else ()), "--", *script.command]


def _by_cause(branches: Mapping[str, str]) -> str:
    cases = " ".join(f"{pattern}) {commands};;" for pattern, commands in branches.items())
    return f"case $AISEXEC_STOP_CAUSE in {cases} esac"


def _shell(commands: Iterable[str]) -> list[str]:
    return ["/bin/sh", "-c", "; ".join(commands), "notify"]
