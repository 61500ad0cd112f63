"""Parse the `meta` and `timeouts` options of an `agent` step."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from aisexec.config.amf.building import Builder, suggest
from aisexec.config.amf.failures import FAILURE_KEYS
from aisexec.config.amf.grammar import Block, Item
from aisexec.config.amf.steps import Step
from aisexec.config.types.cluster import META, Component

ACTIONS: Final = ("promote", "demote", "notify", "meta-data")
"""The actions that `timeouts` accepts."""
OWN_OPTION: Final = {"start": "start", "stop": "stop", "monitor": "check_timeout"}
"""The options for the timeouts of the other actions, which all kinds of step have."""

DERIVED: Final[Mapping[str, str]] = {
    "clone_max": "'copies' or 'standby' sets it",
    **dict.fromkeys(("promotable", "promoted_max", "master_max"), "'standby' or 'promoted' sets it"),
    **dict.fromkeys(
        ("clone_node_max", "promoted_node_max", "master_node_max", "globally_unique"),
        "a node runs at most one copy, and all copies are alike",
    ),
    **dict.fromkeys(("clone", "name", "on_node"), "aisexec sets it for each action"),
    "timeout": "'start', 'stop', 'check_timeout' and 'timeouts' set it",
    "interval": "'every' sets it",
}
"""The meta attributes that describe what the cluster does, each with the reason why it cannot be set."""

FOR_SCHEDULER: Final = (
    "target_role", "is_managed", "maintenance", "priority", "resource_stickiness", "migration_threshold",
    "failure_timeout", "multiple_active", "allow_migrate", "requires", "interleave", "ordered", "critical",
)  # fmt: skip
"""The meta attributes that instruct Pacemaker's scheduler rather than the agent."""

_BOOLEANS: Final = {
    **dict.fromkeys(("true", "yes", "on", "y", "1"), "true"),
    **dict.fromkeys(("false", "no", "off", "n", "0"), "false"),
}
_NAME: Final = re.compile(r"[A-Za-z_][\w-]*", re.ASCII)


def meta_variables(step: Step, builder: Builder) -> tuple[tuple[str, str], ...]:
    """Return the environment variables for `meta = NAME=VALUE...`."""
    found = []
    for item, name, value in _pairs(step, "meta", "notify=true", builder):
        variable = name.replace("-", "_")
        if variable in DERIVED or variable.startswith("notify_"):
            why = DERIVED.get(variable, DERIVED["name"])
            builder.problems.error(item.where, f"meta: {name!r} cannot be set, because {why}", "remove it")
        elif variable == "notify" and value.lower() not in _BOOLEANS:
            builder.problems.error(item.where, f"meta: invalid value notify={value}", "write true or false")
        elif variable in FOR_SCHEDULER:
            what = f"meta: {name!r} is passed to the agent, but does not change what the cluster does"
            write = f"write {variable} = {value} on a separate line" if variable in FAILURE_KEYS else ""
            builder.problems.warning(item.where, what, write or "remove it")
        found.append((META + variable, _BOOLEANS.get(value.lower(), "") if variable == "notify" else value))
    return tuple(found)


def action_timeouts(step: Step, builder: Builder) -> tuple[tuple[str, float], ...]:
    """Return the timeouts of `timeouts = ACTION=DURATION...` in seconds, sorted by action."""
    found = []
    for item, name, value in _pairs(step, "timeouts", "promote=30s demote=2min", builder):
        if name in OWN_OPTION:
            what = f"timeouts: {name!r} has its own option"
            builder.problems.error(item.where, what, f"write {OWN_OPTION[name]} = {value} on a separate line")
        elif name not in ACTIONS:
            builder.problems.error(item.where, f"timeouts: unknown action {name!r}", suggest(name, ACTIONS))
        elif (seconds := builder.seconds(item._replace(value=value), "s")) == 0:
            builder.problems.error(item.where, f"timeouts: {name}={value} is too short", "write 1s or more")
        elif seconds is not None:
            found.append((name, seconds))
    return tuple(sorted(found))


def check_notified(block: Block, components: Sequence[Component], builder: Builder) -> None:
    """Refuse notifications for several agents of a service, because a notification names only the service."""
    asks = any(item.key == "meta" for item in block.items)
    if asks and sum(one.wants_notifications for one in components) > 1:
        what = f"only one agent of service {block.name} can get notifications"
        builder.problems.error(block.where, what, "move the other agent to its own service and use 'with'")


def _pairs(step: Step, key: str, example: str, builder: Builder) -> Iterator[tuple[Item, str, str]]:
    """Yield the line, name and value for each NAME=VALUE of an option, and report other words."""
    if key not in step.lines:
        return
    item, seen = step.lines[key], set()
    try:
        words = shlex.split(item.value)
    except ValueError as error:
        builder.problems.error(item.where, f"{key}: {str(error).lower()}", "close the quotes")
        return
    for word in words or [""]:
        name, equals, value = word.partition("=")
        if not equals or not _NAME.fullmatch(name):
            what = f"{key}: {word!r} is not NAME=VALUE"
            builder.problems.error(item.where, what, f"write {key} = {example}")
        elif name.replace("-", "_") in seen:
            builder.problems.error(item.where, f"{key}: duplicate {name!r}", "write it once")
        else:
            seen.add(name.replace("-", "_"))
            yield item, name, value
