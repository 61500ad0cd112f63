#!/usr/bin/python3 -IS
"""A minimal systemctl(1) for test machines whose process 1 is not systemd.

It runs on the machine's own Python, and starts and stops units as their files describe. It honours Requires,
PartOf, Type, User, EnvironmentFile, KillMode and an empty CapabilityBoundingSet, and never restarts a unit by
itself. Verbs that only concern unit files are passed to the real systemctl.
"""

from __future__ import annotations

import contextlib
import glob
import os
import pwd
import shlex
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

REAL = "/run/systemctl"
"""The path of the real systemctl."""

STATE = Path("/run/units")
"""This directory has a file for each started unit, which holds its main process id or `exited`."""

PLACES = ("/etc/systemd/system", "/run/systemd/system", "/lib/systemd/system")
RESTARTED = STATE / "restarted"
"""This file names the unit that is being restarted."""

START_TIMEOUT = 60.0
STOP_TIMEOUT = 60.0

OFFLINE = ("enable", "disable", "is-enabled", "list-unit-files", "mask", "unmask", "cat")
"""These verbs only read files or create links."""

IGNORED = ("daemon-reload", "reset-failed", "preset")


class Unit:
    """A service unit, parsed from its files."""

    def __init__(self, name: str) -> None:
        self.name = name if "." in name else f"{name}.service"
        stem, _, _ = self.name.rpartition(".")
        template, at, self.instance = stem.partition("@")
        names = [self.name, f"{template}@.service"] if at else [self.name]
        found = [path for name in names for place in PLACES if (path := Path(place, name)).is_file()]
        if not found:
            sys.exit(f"Unit {self.name} not found.")
        self._values: dict[str, list[str]] = {}
        drop_ins = [path for place in PLACES for path in glob.glob(f"{place}/{self.name}.d/*.conf")]
        for path in [found[0], *map(Path, drop_ins)]:
            self._read(path.read_text())
        self.requires = {
            path.name for place in PLACES for path in Path(place, f"{self.name}.requires").glob("*.service")
        } | {name for name in self.words("Requires") if name.endswith(".service")}
        self.file = STATE / self.name

    def _read(self, text: str) -> None:
        for line in text.replace("\\\n", " ").splitlines():
            key, equals, value = line.partition("=")
            if equals and line[0] not in "#;":
                if value.strip():
                    self._values.setdefault(key.strip(), []).append(value.strip())
                else:
                    self._values[key.strip()] = []

    def words(self, key: str) -> list[str]:
        """Return the words of all lines with this key."""
        return [word for value in self._values.get(key, []) for word in value.split()]

    def last(self, key: str, default: str = "") -> str:
        """Return the value of the last line with this key."""
        return self._values.get(key, [default])[-1]

    def environment(self) -> dict[str, str]:
        """Return the environment of the unit's programs."""
        variables = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "LANG": "C.UTF-8"}
        for assignment in self._values.get("Environment", []):
            for word in shlex.split(assignment):
                key, _, value = word.partition("=")
                variables[key] = value
        for name in self.words("EnvironmentFile"):
            path = Path(name.removeprefix("-"))
            if name.startswith("-") and not path.exists():
                continue
            for line in path.read_text().splitlines():
                key, equals, value = line.strip().partition("=")
                if equals and not key.startswith("#"):
                    variables[key] = " ".join(shlex.split(value))
        return variables

    def commands(self, key: str) -> list[list[str]]:
        """Return the command lines of a key with variables expanded. `$X` expands to any number of words."""
        variables = {**self.environment(), "MAINPID": str(self.pid() or "")}
        lines = []
        for line in self._values.get(key, []):
            words: list[str] = []
            line = line.lstrip("-@+!").replace("%i", self.instance).replace("%n", self.name)
            for word in shlex.split(line):
                if word.startswith("$") and not word.startswith("${"):
                    words += variables.get(word[1:], "").split()
                    continue
                for name, value in variables.items():
                    word = word.replace(f"${{{name}}}", value)
                words.append(word)
            lines.append(words)
        return lines

    def privileges(self) -> list[str]:
        """Return the command that runs the main process as the unit's user, and without capabilities."""
        options = ["--bounding-set=-all"] if self._values.get("CapabilityBoundingSet") == [] else []
        if user := self.last("User"):
            options += [f"--reuid={user}", f"--regid={pwd.getpwnam(user).pw_gid}", "--init-groups"]
        return ["setpriv", *options] if options else []

    def pid(self) -> int:
        """Return the id of the main process, or 0 if it is not running."""
        with contextlib.suppress(FileNotFoundError, ValueError):
            pid = int(self.file.read_text())
            if lives(pid):
                return pid
        return 0

    @property
    def state(self) -> str:
        """The unit's state, as `is-active` prints it."""
        if not self.file.exists():
            return "inactive"
        return "active" if self.pid() or self.file.read_text() == "exited" else "failed"


def lives(pid: int) -> bool:
    """Return true if the process exists and is not a zombie."""
    try:
        return Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[0] != "Z"
    except (FileNotFoundError, ProcessLookupError):
        return False


def wait(condition: object, timeout: float) -> bool:
    """Wait for a condition. Return false after the timeout."""
    assert callable(condition)
    end = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > end:
            return False
        time.sleep(0.02)
    return True


def start(unit: Unit) -> None:
    """Start the required units that are ordered before this one, then this one, then the other required ones.
    """
    if unit.state == "active":
        return
    before = [name for name in sorted(unit.requires) if name in unit.words("After")]
    for name in before:
        start(Unit(name))
    launch(unit)
    for name in sorted(unit.requires.difference(before)):
        start(Unit(name))


def launch(unit: Unit) -> None:
    """Start the unit's process and wait until it is ready, as defined by its Type."""
    STATE.mkdir(exist_ok=True)
    environment = unit.environment()
    for name in unit.words("RuntimeDirectory"):
        Path("/run", name).mkdir(exist_ok=True)
        owner = pwd.getpwnam(unit.last("User", "root"))
        os.chown(Path("/run", name), owner.pw_uid, owner.pw_gid)
    for command in unit.commands("ExecStartPre"):
        subprocess.run(command, env=environment, check=True)
    kind = unit.last("Type", "simple")
    notify = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    address = STATE / f"{unit.name}.notify"
    if kind == "notify":
        address.unlink(missing_ok=True)
        notify.bind(str(address))
        address.chmod(0o666)  # for units that do not run as root
        notify.settimeout(0.1)
        environment["NOTIFY_SOCKET"] = str(address)
    command = unit.privileges() + unit.commands("ExecStart")[0]
    with open(STATE / f"{unit.name}.log", "ab") as log:
        process = subprocess.Popen(
            command, env=environment, cwd="/", stdin=subprocess.DEVNULL, stdout=log, stderr=log,
            start_new_session=True,
        )  # fmt: skip
    unit.file.write_text(str(process.pid))
    failed = f"Job for {unit.name} failed because the control process exited with error code."
    if kind in ("oneshot", "forking"):
        if process.wait(START_TIMEOUT) != 0:
            sys.exit(failed)
        unit.file.write_text("exited")
        if name := unit.last("PIDFile"):
            wait(Path(name).exists, START_TIMEOUT)
            unit.file.write_text(Path(name).read_text().strip())
        elif not unit.last("RemainAfterExit"):
            unit.file.unlink()
    elif kind == "notify":
        end = time.monotonic() + START_TIMEOUT
        while True:
            if process.poll() is not None or time.monotonic() > end:
                sys.exit(failed)
            with contextlib.suppress(TimeoutError):
                if b"READY=1" in notify.recv(4096):
                    return


def stop(unit: Unit, stopping: frozenset[str] = frozenset()) -> list[Unit]:
    """Stop the units that require this one or are part of it, then this one. Return all that were stopped."""
    if unit.state == "inactive" or unit.name in stopping:
        return []
    stopped = []
    for path in STATE.glob("*.service"):
        other = Unit(path.name)
        if unit.name in other.requires or unit.name in other.words("PartOf"):
            stopped += stop(other, stopping | {unit.name})
    pid = unit.pid()
    environment = {**unit.environment(), "MAINPID": str(pid)}
    for command in unit.commands("ExecStop"):
        subprocess.run(command, env=environment, stdout=subprocess.DEVNULL, check=False)
    if pid:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGTERM)
        if not wait(lambda: not lives(pid), STOP_TIMEOUT):
            os.kill(pid, signal.SIGKILL)
        if unit.last("KillMode") != "process":
            with contextlib.suppress(ProcessLookupError):
                os.killpg(pid, signal.SIGKILL)
    unit.file.unlink(missing_ok=True)
    return [*stopped, unit]


def main() -> int:
    """Carry out the command line and return the exit status."""
    options = [word for word in sys.argv[1:] if word.startswith("-")]
    verb, *names = [word for word in sys.argv[1:] if not word.startswith("-")] or ["list-units"]
    if "--now" in options:
        subprocess.run([REAL, verb, *names], env={**os.environ, "SYSTEMD_OFFLINE": "1"}, check=True)
        verb = "start" if verb == "enable" else "stop"
    if verb in OFFLINE:
        os.execve(REAL, ["systemctl", *sys.argv[1:]], {**os.environ, "SYSTEMD_OFFLINE": "1"})
    if verb in IGNORED:
        return 0
    if verb in ("is-active", "status"):
        states = [Unit(name).state for name in names]
        if not {"-q", "--quiet"}.intersection(options):
            print("\n".join(states))
        return 0 if "active" in states else 3
    if verb == "list-jobs":
        if RESTARTED.exists() and RESTARTED.read_text() in names:
            print(f"1 {RESTARTED.read_text()} restart running")
        return 0
    for unit in map(Unit, names):
        if verb == "start":
            start(unit)
        elif verb == "stop":
            stop(unit)
        elif verb in ("restart", "reload-or-restart"):
            STATE.mkdir(exist_ok=True)
            RESTARTED.write_text(unit.name)
            stopped_units = stop(unit)
            RESTARTED.unlink()
            for stopped in reversed(stopped_units):
                start(stopped)
            start(unit)
        elif verb == "reload":
            for command in unit.commands("ExecReload"):
                subprocess.run(command, env=unit.environment(), check=True)
        else:
            sys.exit(f"Unknown command verb {verb}.")
    return 0


if __name__ == "__main__":
    sys.exit(main())
