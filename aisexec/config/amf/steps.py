"""Group the lines of a service into ordered steps, each with its options.

In a service with one program, all options apply to that program, and it is the last step unless it provides
the storage for a mount below it. With several programs, an option applies to the preceding step, and options
before the first step apply to all programs.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Final

from aisexec.config.amf.building import Builder, looks_like_time
from aisexec.config.amf.check_options import AGENT_KEYS, STEP_KEYS
from aisexec.config.amf.grammar import Block, Item
from aisexec.config.amf.standby import REPLICAS
from aisexec.config.amf.storage import provides_storage

STOP_COMMAND: Final = "stop = COMMAND"
"""The internal key of a `stop` line that holds a command. A step may have `stop = 60s` as well."""
ENVIRONMENT: Final = "environment"
"""The only option that may be repeated."""
AGENT_OPTIONS: Final = ("meta", "timeouts")

STEP_OPTIONS: Final[Mapping[str, Collection[str]]] = {
    "mount": ("check", "every", *STEP_KEYS, "start", "stop"),
    "address": ("check", "every", *STEP_KEYS, "start"),
    "unit": ("check", "every", *STEP_KEYS, "start", "stop"),
    "agent": ("every", *AGENT_KEYS, "start", "stop", "prepare", *AGENT_OPTIONS, *REPLICAS),
    "run": (
        "check", "every", *STEP_KEYS, "start", "stop", STOP_COMMAND, "prepare", "user", "directory",
        ENVIRONMENT, "limits",
    ),
}  # fmt: skip
"""The kinds of step, each with the options that it accepts."""
PROGRAMS: Final = ("run", "unit", "agent")
OPTION_KEYS: Final = tuple(
    dict.fromkeys(key for keys in STEP_OPTIONS.values() for key in keys if key != STOP_COMMAND)
)

IN_UNIT: Final[Mapping[str, str]] = {
    STOP_COMMAND: "ExecStop", "prepare": "ExecStartPre", "user": "User", "directory": "WorkingDirectory",
    ENVIRONMENT: "Environment", "limits": "LimitNOFILE",
}  # fmt: skip
"""The systemd directive to use in place of each option that a `unit` step does not accept."""


@dataclass(slots=True)
class Step:
    """One step of a service with its option lines."""

    item: Item
    """The line that defines the step, such as `run = ...`."""
    lines: Mapping[str, Item]
    """The step's option lines, by key."""

    @property
    def environment(self) -> list[Item]:
        """The step's `environment` lines. If a variable is set twice, the last value applies."""
        return [line for line in self.lines.values() if line.key == ENVIRONMENT]


def steps_of(block: Block, builder: Builder) -> list[Step]:
    """Return the steps of a service in start order."""
    steps = [item for item in block.items if item.key in STEP_OPTIONS]
    programs = [item for item in steps if item.key in PROGRAMS]
    if len(programs) > 1:
        return _steps_with_own_options(block, programs, builder)
    lines = [item for item in block.items if item.key in OPTION_KEYS]
    main = (programs or steps)[-1:]
    if not (programs and provides_storage(programs[0], steps)):
        steps = [item for item in steps if item not in main] + main
    return [Step(item, _options_for(item, lines, builder) if item in main else {}) for item in steps]


def _steps_with_own_options(block: Block, programs: Sequence[Item], builder: Builder) -> list[Step]:
    for_all: list[Item] = []
    found: list[tuple[Item, list[Item]]] = []
    for item in block.items:
        if item.key in STEP_OPTIONS:
            found.append((item, []))
        elif item.key in OPTION_KEYS:
            (found[-1][1] if found else for_all).append(item)
    for line in for_all:
        if not any(_key(line) in STEP_OPTIONS[item.key] for item in programs):
            _refuse(line, programs[0], builder)
    general = _by_key(for_all, builder)
    return [
        Step(item, {**(general if item in programs else {}), **_options_for(item, own, builder)})
        for item, own in found
    ]


def _options_for(step: Item, lines: Sequence[Item], builder: Builder) -> dict[str, Item]:
    for line in lines:
        if _key(line) not in STEP_OPTIONS[step.key]:
            _refuse(line, step, builder)
    return _by_key(lines, builder)


def _key(line: Item) -> str:
    return STOP_COMMAND if line.key == "stop" and not looks_like_time(line.value) else line.key


def _by_key(items: Sequence[Item], builder: Builder) -> dict[str, Item]:
    lines: dict[str, Item] = {}
    for item in items:
        key = f"{ENVIRONMENT} {item.where.line}" if item.key == ENVIRONMENT else _key(item)
        if lines.setdefault(key, item) is not item:
            builder.problems.error(item.where, f"duplicate {item.key!r}", "write it once")
    return lines


def _refuse(line: Item, step: Item, builder: Builder) -> None:
    """Report an option that does not apply to this kind of step, and suggest an alternative."""
    what = f"{_key(line)!r} does not apply to the {step.key!r} step"
    write = "move it below a 'run' step"
    if line.key in REPLICAS:
        write = "move it below an 'agent' step that can be promoted"
    elif line.key in AGENT_OPTIONS:
        write = "move it below an 'agent' step"
    elif step.key == "unit":
        write = f"set {IN_UNIT[_key(line)]}= with 'systemctl edit {step.value}'"
    elif step.key == "agent":
        write = "pass it as a parameter, if the agent has one"
        if line.key == "check_user":
            write = "remove it: an agent runs as root"
        elif line.key in ("check", "check_host", "if_check_fails"):
            write = "remove it: the agent has its own monitor action"
    builder.problems.error(line.where, what, write)
