"""Tells from `systemctl show` what a unit needs in order to start; see systemd.exec(5)."""

from __future__ import annotations

import re
from typing import Final

from aisexec_guard.core.containers import unstopped_container
from aisexec_guard.core.unit_members import parse_properties

_REQUIRES: Final = ("Requires", "Requisite", "BindsTo")
_WANTS: Final = (*_REQUIRES, "Wants", "Upholds")
_STARTED_BY: Final = ("RequiredBy", "BoundBy", "WantedBy", "UpheldBy", "TriggeredBy", "OnSuccessOf")
_MOUNTS_FOR: Final = ("RequiresMountsFor", "WantsMountsFor")
_PREPARATIONS: Final = ("ExecCondition", "ExecStartPre")
_OWN_FILES: Final = (
    "RootDirectory", "RootImage", "BindPaths", "BindReadOnlyPaths", "MountImages", "ExtensionImages",
    "ExtensionDirectories",
)  # fmt: skip
_CREATES_IN: Final = {
    "RuntimeDirectory": ("/run/", "/var/run/"),
    "StateDirectory": ("/var/lib/",),
    "CacheDirectory": ("/var/cache/",),
    "LogsDirectory": ("/var/log/",),
    "ConfigurationDirectory": ("/etc/",),
    "TemporaryFileSystem": ("/",),
    "PAMName": ("/",),
}
"""Where each setting can create directories, or links to them, before the unit's first command."""
_PROPERTIES: Final = (
    "Names", "LoadState", "ActiveState", "NeedDaemonReload", "User", "Group", "DynamicUser",
    "WorkingDirectory", "EnvironmentFiles", "ExecStart", *_PREPARATIONS, *_WANTS, *_STARTED_BY, *_OWN_FILES,
    *_CREATES_IN, *_MOUNTS_FOR, "ExecStop", "ExecStopPost", "Type", "Environment",
)  # fmt: skip

SHOW_DEFINITION: Final = ("systemctl", "show", f"--property={','.join(_PROPERTIES)}", "--")

_LINE: Final = re.compile(r"^(\w+)=(\{ path=(?s:.*?) ; ignore_errors=.*|.+)", re.MULTILINE)
"""Matches a property with a value. The arguments of a command can have several lines."""
_REQUIRED_PROGRAM: Final = re.compile(r"\{ path=(/.*?) ; argv\[\]=(?s:.*) ; ignore_errors=no ")
_REQUIRED_FILE: Final = re.compile(r"(/[^*?\[\\]*) \(ignore_errors=no\)")


class UnitDefinition:
    """A unit as systemd has loaded it, with its drop-ins applied and its specifiers expanded."""

    def __init__(self, shown: str) -> None:
        self.shown = shown
        self._values: dict[str, list[str]] = {}
        for name, value in _LINE.findall(shown):
            self._values.setdefault(name, []).append(value)
        self.load_state = self._first("LoadState")
        """It is empty if systemd has not answered."""
        self.is_active = self._first("ActiveState") == "active"
        self.is_outdated = self._first("NeedDaemonReload") == "yes"
        self.has_own_files = bool(self._all(*_OWN_FILES))
        """True if the unit sees other files than the rest of the machine does."""
        self.names = self._units("Names")
        self.required = self._units(*_REQUIRES)
        self.wanted = self._units(*_WANTS)
        self.mounts_for = self._units(*_MOUNTS_FOR)
        """The paths whose mounts start with the unit, including those of settings such as StateDirectory=."""
        self.started_by = self._units(*_STARTED_BY)
        self.preparations = "\n".join(self._all(*_PREPARATIONS))
        """The commands before `ExecStart=`."""
        self.first_program = self._program(*_PREPARATIONS, "ExecStart")
        self.main_program = self._program("ExecStart")
        self.unstopped_container = unstopped_container(next(iter(parse_properties(shown)), {}))

    @property
    def account(self) -> str:
        """The USER:GROUP that must exist, or "". Numeric ids are left out."""
        user, group = ("" if name.isdecimal() else name for name in map(self._first, ("User", "Group")))
        is_needed = (user or group) and self._first("DynamicUser") != "yes"
        return f"{user or 'root'}:{group}" if is_needed else ""

    @property
    def environment_files(self) -> list[str]:
        """The files that must exist. Patterns are left out."""
        return [match[1] for match in map(_REQUIRED_FILE.fullmatch, self._all("EnvironmentFiles")) if match]

    @property
    def working_directory(self) -> str:
        """The directory that must exist, or "". systemd shows an optional one with the prefix "!"."""
        path = self._first("WorkingDirectory")
        is_created = any(self._all(name) and path.startswith(places) for name, places in _CREATES_IN.items())
        return path if path.startswith("/") and not is_created else ""

    def _program(self, *names: str) -> str:
        """Return the absolute path of the first command's program, or "" if it has none or may fail."""
        match = _REQUIRED_PROGRAM.match(self._first(*names))
        return match[1] if match else ""

    def _units(self, *names: str) -> list[str]:
        # systemctl lists the units in no fixed order, and quotes a name with a backslash.
        return sorted(word.strip('"').replace("\\\\", "\\") for word in " ".join(self._all(*names)).split())

    def _all(self, *names: str) -> list[str]:
        return [value for name in names for value in self._values.get(name, ())]

    def _first(self, *names: str) -> str:
        return next(iter(self._all(*names)), "")
