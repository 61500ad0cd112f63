"""Convert tracked scripts, interfaces, files and processes to node checks.

keepalived runs a tracker on every node and never restarts anything, which is what a node check does.
"""

from __future__ import annotations

import math
import re
import shlex
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from aisexec.config.amf.check_options import COUNT_MAX, SECONDS_MAX, SECONDS_MIN
from aisexec_tools.importing.keepalived.scripts import (
    Users,
    command_of,
    warn_if_it_needs_keepalived,
    warn_if_it_stops_keepalived,
    warn_of_killed_processes,
)
from aisexec_tools.importing.keepalived.statements import Statement

DEFINITIONS: Final = {
    "vrrp_script": "track_script",
    "track_file": "track_file",
    "vrrp_track_file": "track_file",
    "vrrp_track_process": "track_process",
}
"""The keywords that define a tracker, each with the keyword of the lists that refer to it."""
LISTS: Final = ("track_interface", "track_script", "track_file", "track_process")

DEVICE: Final = re.compile(r"(?![\d.]+$)\w[\w.@-]{0,14}", re.A)

FAULT_WEIGHT: Final = -254
"""A tracked file puts the instance into the FAULT state if its number times its weight is this low."""
FILE_IS_ZERO: Final = '! grep -Eiqs "^[[:space:]]*[-+]?(0*[1-9]|0x0*[1-9a-f])" "$0"'
"""Succeeds unless the file starts with a number other than zero. keepalived reads a missing file as zero."""
_NAME_LENGTH_MAX: Final = 15
"""The kernel keeps this many characters of a process's name."""


class Weight(NamedTuple):
    amount: int
    is_reversed: bool = False


@dataclass(frozen=True, slots=True)
class Check:
    """A node check. Equal checks are written once."""

    name: str
    command: tuple[str, ...] = ()
    link: str = ""
    options: tuple[tuple[str, str], ...] = ()
    weight: int = 0
    """0 means that the service must not run where the check fails."""
    definition: Statement | None = field(default=None, repr=False)

    def lines(self) -> list[tuple[str, str]]:
        """Return the block's lines. A check that could not be converted has no test, so it cannot be used."""
        tests = [("link", self.link)] if self.link else []
        if drain := re.fullmatch(r"(/usr)?(/bin/)?test '!' -e (/[\w./-]+)", shlex.join(self.command)):
            tests = [("drain", drain[3])]
        elif self.command:
            tests = [("run", shlex.join(self.command))]
        effect = ("weight", str(self.weight)) if self.weight else ("if_all_fail", "stop")
        return [*tests, *self.options, effect]


class Trackers:
    """The tracker definitions of a configuration. Each is read, and so claimed, when it is first used."""

    def __init__(self, root: Statement, users: Users) -> None:
        self._users = users
        self._definitions: dict[tuple[str, str], list[Statement]] = {}
        self._read: dict[Statement, tuple[Check, Weight]] = {}
        for one in root.statements(*DEFINITIONS):
            self._definitions.setdefault((DEFINITIONS[one.tag], one.value), []).append(one)

    def check(self, kind: str, entry: Statement, *, ignores_weights: bool) -> Check | None:
        """Convert an entry of a list such as track_script. Return None if it leads to no check.

        `ignores_weights` is true for a member of a sync group, whose priority keepalived keeps constant.
        """
        entry.convert()
        found = self._find(kind, entry)
        if found is None:
            return None
        check, weight = found
        if entry.arguments[:1] == ["weight"]:
            weight = _weight(entry, 1, weight)
        else:
            entry.limit(0)
        if ignores_weights and weight.amount and kind != "track_process":
            if kind == "track_script" or (kind == "track_file" and weight.amount != 1):
                entry.differ(
                    "it is left out, as keepalived ignores a weighted tracker of a sync group's member;"
                    " track it in the group instead"
                )
                return None
            entry.differ("the weight is dropped, as keepalived does for a member of a sync group")
            weight = weight._replace(amount=0)
        if kind == "track_file" and weight.amount:
            return _weighted_file(entry, check, -weight.amount if weight.is_reversed else weight.amount)
        if weight.is_reversed:
            check = _reversed(entry, check)
        return replace(check, weight=abs(weight.amount))

    def _find(self, kind: str, entry: Statement) -> tuple[Check, Weight] | None:
        if kind == "track_interface":
            if DEVICE.fullmatch(entry.tag):
                return link_check(entry.tag), Weight(0)
            entry.refuse("this is not the name of a network interface")
            return None
        definitions = self._definitions.get((kind, entry.tag), [])
        if len(definitions) != 1:
            entry.refuse(f"it is defined {len(definitions)} times" if definitions else "it is not defined")
            return None
        definition = definitions[0]
        if definition.position > entry.position:
            entry.refuse("keepalived ignores it, because it is defined later; move the definition up")
        if definition not in self._read:
            self._read[definition] = self._define(kind, definition.accept(1))
        return self._read[definition]

    def _define(self, kind: str, block: Statement) -> tuple[Check, Weight]:
        # keepalived.conf(5) gives 1 as the default for a process too, but the program uses 0.
        weight = Weight(1 if kind == "track_file" else 0)
        if given := block.setting("weight", 2):
            weight = _weight(given, 0, weight)
        if kind == "track_script":
            check = _script(block, self._users)
        else:
            check = _file(block) if kind == "track_file" else _process(block)
        return replace(check, definition=block), weight

    def account_for_unused(self) -> None:
        """Record the definitions that nothing tracks as irrelevant, apart from their unknown contents."""
        for (kind, _), blocks in self._definitions.items():
            for block in (one for one in blocks if one not in self._read):
                known = _ARGUMENTS[kind]
                for one in (block, *block.statements(*known)):
                    one.ignore("no instance uses this tracker")
                    one.limit(1 if one is block else known[one.tag])


_ANY: Final = 1024
_ARGUMENTS: Final = {
    "track_script": {
        "script": 1, "interval": 1, "timeout": 1, "weight": 2, "rise": 1, "fall": 1, "user": 2,
        "init_fail": 0,
    },
    "track_file": {"file": 1, "weight": 2, "init_file": 2},
    "track_process": {
        "process": _ANY, "param_match": 1, "weight": 2, "quorum": 1, "quorum_max": 1, "delay": 1,
        "fork_delay": 1, "terminate_delay": 1, "full_command": 0,
    },
}  # fmt: skip
"""The keywords of each kind of definition, with the most arguments that they take."""


def link_check(device: str) -> Check:
    return Check(f"link-{device}", link=device)


def _weight(statement: Statement, index: int, default: Weight) -> Weight:
    """Read `NUMBER [reverse|noreverse]` from the arguments, starting at `index`."""
    amount = statement.number(FAULT_WEIGHT, -FAULT_WEIGHT, index)
    direction = statement.arguments[index + 1 : index + 2]
    has_direction = direction in (["reverse"], ["noreverse"])
    statement.limit(index + 1 + has_direction)
    return Weight(int(amount or 0), direction == ["reverse"] if has_direction else default.is_reversed)


def _count(block: Statement, keyword: str, least: int = 1, most: int = COUNT_MAX) -> int | None:
    statement = block.setting(keyword)
    number = statement.number(least, most) if statement else None
    return None if number is None else int(number)


def _seconds(block: Statement, keyword: str) -> float:
    """Return a duration, or 0 if it is absent or refused."""
    statement = block.setting(keyword)
    return (statement and statement.number(0, SECONDS_MAX, decimal=True)) or 0.0


def duration(seconds: float) -> str:
    return f"{seconds:.6f}".rstrip("0").rstrip(".") + "s"


def _script(block: Statement, users: Users) -> Check:
    script, named = block.setting("script", _ANY), block.setting("user", 2)
    if script is None:
        block.refuse("it has no script")
    elif len(block.statements("script")) > 1:
        script.refuse("the block has several scripts")
    command = command_of(script, 0)[0] if script else []
    warn_if_it_stops_keepalived(script or block, command)
    warn_if_it_needs_keepalived(script or block, command)
    warn_of_killed_processes(script or block, command)
    user = users.of(named, named.arguments or [""]) if named else users.of(script or block, [])
    every = _seconds(block, "interval") or 1.0
    timeout = _seconds(block, "timeout") or every
    if min(every, timeout) < SECONDS_MIN:
        block.refuse(f"a node check needs an interval and a timeout of at least {duration(SECONDS_MIN)}")
    fall, rise = _count(block, "fall"), _count(block, "rise")
    if (initially := block.setting("init_fail", 0)) and (rise or 1) > 1:
        initially.differ("after the daemon's start, one success is enough")
    options = _options(every=duration(every), timeout=duration(timeout), fall=fall, rise=rise, user=user)
    return Check(block.value, tuple(command), options=options)


def _options(**values: str | int | None) -> tuple[tuple[str, str], ...]:
    return tuple((key, str(value)) for key, value in values.items() if value)


def _file(block: Statement) -> Check:
    file, initial = block.setting("file"), block.setting("init_file", 2)
    if initial and not set(initial.arguments) <= {"0", "overwrite"}:
        initial.refuse("aisexec does not write the file, and a missing file counts as 0")
    elif initial and "overwrite" in initial.arguments:
        initial.differ("the file keeps its number when the daemon starts")
    if file is None or not file.value.startswith("/") or not file.value.isprintable():
        (file or block).refuse("it needs a file with an absolute path")
        return Check(block.value)
    file.differ("the file is read every second, and not as soon as it changes")
    return Check(block.value, ("/bin/sh", "-c", FILE_IS_ZERO, file.value), options=(("every", "1s"),))


def _weighted_file(entry: Statement, check: Check, weight: int) -> Check | None:
    if weight > 0:
        entry.refuse(
            "the file's number is added to the priority, and its sign is not known; write weight 0 for a file"
            " that drains the node"
        )
        return None
    entry.differ("every number in the file other than 0 counts as 1")
    return replace(check, weight=0 if weight == FAULT_WEIGHT else -weight)


def _process(block: Statement) -> Check:
    selection = _selection(block)
    least, most = _count(block, "quorum", 1, 65535), _count(block, "quorum_max", 0, 65535)
    least = least or (0 if most == 0 else 1)
    command = ["pgrep", *selection]
    if least:
        warn_if_it_needs_keepalived(block, command)
    if (least, most) != (1, None):
        limits = f'[ "$n" -ge {least} ]' + ("" if most is None else f' && [ "$n" -le {most} ]')
        command = ["/bin/sh", "-c", f'n=$(pgrep -c "$@"); {limits}', "count", *selection]
    both = _seconds(block, "delay")
    down, up = (math.ceil(_seconds(block, key) or both) for key in ("terminate_delay", "fork_delay"))
    block.differ("pgrep looks for the process every second, and also counts a zombie")
    options = _options(every="1s", fall=down and down + 1, rise=up and up + 1)
    return Check(block.value, tuple(command if selection else ()), options=options)


def _selection(block: Statement) -> list[str]:
    """Return the arguments with which pgrep finds a tracked process, or [] if it cannot."""
    process, match = block.setting("process", _ANY), block.setting("param_match")
    is_full = block.setting("full_command", 0) is not None
    if process is None or not process.value or not "".join(process.arguments).isprintable():
        (process or block).refuse("it needs the name of a process")
        return []
    pattern = re.sub(r"[][.^$*+?(){}|\\]", r"\\\g<0>", " ".join(process.arguments))
    if not (is_full or match or process.arguments[1:]):
        if "/" in process.value or len(process.value) > _NAME_LENGTH_MAX:
            process.refuse("no process has such a name; keepalived needs full_command to match a path")
            return []
        return ["-x", "--", pattern]
    has_parameters = len(process.arguments) > 1
    if match is None or not match.value:
        end = "$" if match or has_parameters else "( |$)"
    elif match.value in ("initial", "partial"):
        end = "" if match.value == "initial" and has_parameters else "( |$)"
    else:
        match.refuse("it takes initial or partial")
        return []
    return ["-f", "--", f"^{pattern}{end}"]


def _reversed(entry: Statement, check: Check) -> Check:
    """Return a check that passes while the given one fails."""
    if check.link:
        entry.refuse("a node check cannot prefer a link that is down")
        return replace(check, link="")
    entry.differ("the test is inverted, but one that times out still counts against the node")
    opposite = {"fall": "rise", "rise": "fall"}
    return replace(
        check,
        name=f"not-{check.name}",
        command=check.command and ("/bin/sh", "-c", '! "$@"', "not", *check.command),
        options=tuple((opposite.get(key, key), value) for key, value in check.options),
    )
