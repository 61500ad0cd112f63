"""Search systemd's unit files for what conflicts with the cluster's control of a service."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from os.path import basename, isfile, realpath
from typing import Final

from aisexec.config.limits import FILE_SIZE_MAX
from aisexec.config.machine import UNIT_FILES, UNIT_KINDS, OwnUnit, started_at_boot
from aisexec.config.types.unit_groups import SHOW_GROUP, parse_parts
from aisexec_guard.core.unit_members import Query, find_members
from aisexec_guard.core.unit_names import full_name

DAEMON_UNITS: Final = ("corosync.service", "aisexec.service", "corosync-services.target")

BOOT_TARGETS: Final = ("multi-user.target", "graphical.target", "default.target")
"""The targets that come after the daemon once it is enabled, which is usually done after the check."""

UNITS_MAX: Final = 1000
"""The most units that are searched. Any further units are left unchecked."""

SHOW_TIMEOUT: Final = 5.0

_AFTER: Final = re.compile(r"^\s*After\s*=(.*)", re.MULTILINE)
_WANTS: Final = re.compile(r"^\s*(?:Wants|Requires|Requisite|BindsTo|Upholds)\s*=(.*)", re.MULTILINE)
_NO_DEFAULTS: Final = re.compile(r"^\s*DefaultDependencies\s*=\s*(?:n|f|0|off)", re.MULTILINE | re.IGNORECASE)
_EXEC_START: Final = re.compile(r"^\s*ExecStart\s*=\s*[-+!:]*(.*)", re.MULTILINE)
_LOGIN: Final = re.compile(r"""(?:^|bin/|exec |[;&|"'] *)(su|runuser)\s""")
_ONESHOT: Final = re.compile(r"^\s*Type\s*=\s*oneshot", re.MULTILINE)
_PATH: Final = re.compile(r"(?:^|=)(/\S+)")
_COMMENT: Final = re.compile(r"^\s*[#;].*\n?", re.MULTILINE)


def ordered_after_daemon(unit: str, directories: Sequence[str] = UNIT_FILES) -> str:
    """Return the `After=` that orders a unit after the daemon, and its file, or "".

    The line may belong to another unit that this one is ordered after.
    """
    units = [unit if unit.endswith(UNIT_KINDS) else f"{unit}.service"]
    for name in units:  # the list grows by the units that come earlier
        for path in _files(name, directories):
            for earlier in _after(path):
                if earlier in DAEMON_UNITS or _waits_for_daemon(earlier, directories):
                    return f"After={earlier} in {path}"
                if earlier not in units and len(units) < UNITS_MAX:
                    units.append(earlier)
    return ""


def _waits_for_daemon(unit: str, directories: Sequence[str]) -> bool:
    """Return True for a target that wants the daemon, and so comes after it (systemd.target(5))."""
    from glob import escape, glob  # imported late, because most clusters have no units

    if unit in BOOT_TARGETS:
        return True
    if not unit.endswith(".target"):
        return False
    text = "\n".join(map(_text, _files(unit, directories)))
    links = (link for place in directories for link in glob(f"{place}/{escape(unit)}.[wr]*s/*"))
    wanted = {*" ".join(_WANTS.findall(text)).split(), *map(basename, links)}
    return not _NO_DEFAULTS.search(text) and not wanted.isdisjoint(DAEMON_UNITS)


def grouped_units(unit: str, directories: Sequence[str] = UNIT_FILES) -> list[str]:
    """Return the parts of a unit that only groups other units, or [] if it is none or systemd does not say.

    Only systemd knows the parts, because generators add them. It is asked only about likely units.
    """
    name = unit if unit.endswith(UNIT_KINDS) else f"{unit}.service"
    commands = _EXEC_START.findall("\n".join(map(_text, _files(name, directories))))
    if not (name.endswith(".target") or any(basename(command.strip()) == "true" for command in commands)):
        return []
    return parse_parts(name, _output_of([*SHOW_GROUP, name]))


def unit_members(unit: str) -> list[str]:
    """Return the units that belong to a unit, including itself, or [] if systemd does not say."""
    outputs: list[str] = []
    while isinstance(found := find_members(full_name(unit), (), outputs), Query):
        outputs.append(_output_of(found.argv))
    return [member.name for member in found]


def _output_of(command: Sequence[str]) -> str:
    import subprocess  # imported late, because most clusters have no units

    try:
        shown = subprocess.run(command, capture_output=True, timeout=SHOW_TIMEOUT, check=False)
    except (OSError, ValueError, subprocess.TimeoutExpired):
        return ""
    return shown.stdout.decode(errors="replace")


def login_command(unit: str, directories: Sequence[str] = UNIT_FILES) -> str:
    """Return "su" or "runuser" if a unit's last `ExecStart=` runs that command, and otherwise ""."""
    commands = _EXEC_START.findall("\n".join(map(_text, _files(full_name(unit), directories))))
    return match[1] if commands and (match := _LOGIN.search(commands[-1])) else ""


def own_unit(command: Sequence[str], directories: Sequence[str] = UNIT_FILES) -> OwnUnit | None:
    """Return the service unit that starts the program of a command at boot, or None.

    That unit has the program's name, with or without the "d" of a daemon, or it runs the same command. The
    program alone proves nothing, because many units run the same interpreter.
    """
    from glob import glob  # imported late, because most clusters have no units

    places = [found for pattern in directories for found in sorted(glob(pattern))]
    name = basename(command[0])
    named = [f"{name}.service", f"{name.removesuffix('d')}.service"]
    linked = {basename(link) for place in places for link in glob(f"{place}/*.[wr]*s/*.service")}
    for unit in sorted(linked, key=lambda unit: (unit not in named, unit))[:UNITS_MAX]:
        text = "\n".join(map(_text, _files(unit, places)))
        if text and (unit in named or _runs(text, command)) and (enabled := started_at_boot(unit, places)):
            paths = (path for word in command[1:] for path in _PATH.findall(word))
            return OwnUnit(enabled, all(path in text for path in paths))
    return None


def _runs(text: str, command: Sequence[str]) -> bool:
    """Return True if a unit keeps the same program running, and one list of arguments begins the other."""
    from shutil import which

    lines = _EXEC_START.findall(text)
    words: list[str] = lines[-1].split() if lines and not _ONESHOT.search(text) else []
    if not words or any(word != other for word, other in zip(words[1:], command[1:], strict=False)):
        return False
    return realpath(which(words[0]) or words[0]) == realpath(which(command[0]) or command[0])


def _files(unit: str, directories: Sequence[str]) -> list[str]:
    """Return a unit's file and drop-ins. A file hides those of the same name in later directories."""
    from glob import escape, glob  # imported late, because most clusters have no units

    instance, _, kind = unit.rpartition(".")
    names = [unit, f"{instance.partition('@')[0]}@.{kind}"] if "@" in instance else [unit]

    def found(suffix: str) -> Iterator[str]:
        for name in names:
            for place in directories:
                yield from sorted(glob(f"{place}/{escape(name)}{suffix}"))

    drop_ins = {basename(path): path for path in reversed([*found(".d/*.conf")])}
    return [*found("")][:1] + sorted(drop_ins.values())


def _after(path: str) -> list[str]:
    """Return the units in a file's `After=` lines. An empty line removes none (systemd.unit(5))."""
    return " ".join(_AFTER.findall(_text(path))).split()


def _text(path: str) -> str:
    """Return a unit file without comments and with continued lines joined, or "" for a masked unit."""
    if not isfile(path):
        return ""
    try:
        with open(path, encoding="utf-8-sig", errors="replace") as file:
            text = file.read(FILE_SIZE_MAX).replace("\0", "")
    except OSError:
        return ""
    return _COMMENT.sub("", text).replace("\\\n", " ")
