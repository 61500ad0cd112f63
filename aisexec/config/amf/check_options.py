"""Parse the options that the checks of steps and of nodes share, such as `fall` and the timeout."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Final

from aisexec.config.amf.building import Builder
from aisexec.config.amf.grammar import Item
from aisexec.config.amf.url_checks import with_host
from aisexec.config.types.cluster import Check, CheckOptions, Component

STEP_KEYS: Final = ("fall", "rise", "check_timeout", "check_user", "check_host", "if_check_fails")
AGENT_KEYS: Final = ("fall", "rise", "check_timeout")
"""An agent's actions run as root, as the OCF standard assumes."""

COUNT_MAX: Final = 1000
"""The highest value of `fall` and `rise`."""
SECONDS_MIN, SECONDS_MAX = 0.1, 86400.0
"""The range of a node check's interval and of all check timeouts."""


def with_check_options(component: Component, lines: Mapping[str, Item], builder: Builder) -> Component:
    """Return a step's component with the check options among its lines."""
    given = [lines[key] for key in STEP_KEYS if key in lines]
    if not given:
        return component
    if component.check is None:
        builder.problems.error(given[0].where, f"{given[0].key!r} without a 'check'", "remove it")
        return component
    timeout = duration(lines.get("check_timeout"), builder) or component.check.duration
    fall, rise = (count(lines.get(key), builder) or 1 for key in ("fall", "rise"))
    options = CheckOptions(fall, rise, user(lines.get("check_user"), builder))
    command = with_host(component.check.argv, lines.get("check_host"), builder.problems)
    check = component.check._replace(argv=command, duration=timeout)
    only_reports = _only_reports(lines.get("if_check_fails"), check, builder)
    return replace(component, check=check, check_options=options, check_only_reports=only_reports)


def _only_reports(item: Item | None, check: Check, builder: Builder) -> bool:
    if item is None:
        return False
    if item.value not in ("recover", "report"):
        what = f"{item.key}: invalid value {item.value!r}"
        builder.problems.error(item.where, what, "write recover or report")
    elif check.key != "check":  # a built-in check is what notices that the step has ended
        builder.problems.error(item.where, f"{item.key!r} without a 'check'", "remove it")
    return item.value == "report"


def count(item: Item | None, builder: Builder, most: int = COUNT_MAX) -> int:
    """Parse a number from 1 to `most`. Return 0 if the line is absent or invalid."""
    if item is None:
        return 0
    text = item.value
    if text.isascii() and text.isdigit() and len(text) <= len(str(most)) and 1 <= int(text) <= most:
        return int(text)
    builder.problems.error(
        item.where, f"{item.key}: invalid value {text!r}", f"write a number from 1 to {most}"
    )
    return 0


def duration(item: Item | None, builder: Builder) -> float:
    """Parse an interval or a timeout into seconds. Return 0 if the line is absent or invalid."""
    if item is None or (seconds := builder.seconds(item, "s")) is None:
        return 0.0
    if SECONDS_MIN <= seconds <= SECONDS_MAX:
        return seconds
    builder.problems.error(item.where, f"{item.key}: {item.value} is out of range", "write 100ms to 24h")
    return 0.0


def user(item: Item | None, builder: Builder) -> str:
    """Parse NAME or NAME:GROUP. Return "" if the line is absent."""
    if item is None:
        return ""
    if " " in item.value or not item.value.partition(":")[0]:
        builder.problems.error(item.where, f"{item.key}: {item.value!r}", "write NAME, or NAME:GROUP")
    elif problem := builder.machine.account_problem(item.value):
        builder.problems.objection(item.where, f"{item.key}: {problem}", "create it")
    return item.value
