"""Releases the stop jobs for which the cluster waits, while they wait for the daemon.

At shutdown, a stop joins the unit's queued job, and so waits for all units that come after it. The daemon
comes after every socket, and through libvirt after rpc-gssd.service, which the agent nfsserver stops.
Such a stop gets what it would get outside a shutdown: the units that require its unit stop first, and all
others keep running.

systemd does not tell who waits for a job. So the guard looks for systemctl among the processes of the
commands and units that it waits for. Another unit's call is never released, because it could stop an engine
that the services still need.
"""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from itertools import takewhile
from typing import Final

from aisexec_guard.core.unit_members import Properties, parse_properties
from aisexec_guard.kernel import cgroups
from aisexec_guard.kernel.loop import Loop
from aisexec_guard.kernel.order_search import Procedure, Runner, RunTool, split_names, units_after
from aisexec_guard.kernel.processes import read

POLL_INTERVAL: Final = 1.0
"""Seconds between two looks for a stop that waits."""

LIST_JOBS: Final = ("systemctl", "list-jobs", "--no-legend", "--full")
STOP_UNORDERED: Final = ("systemctl", "stop", "--no-block", "--job-mode=ignore-dependencies", "--")
"""systemd merges this job into the one that waits, which then runs at once."""
SHOW_IDS: Final = ("systemctl", "show", "--property=Id", "--")
"""systemctl resolves aliases, patterns and paths here as it does for a stop."""
SHOW_CGROUP: Final = ("systemctl", "show", "--property=Id,ControlGroup", "--")
_DEPENDENTS: Final = ("RequiredBy", "RequisiteOf", "BoundBy", "ConsistsOf")
"""The properties with the units to which systemd passes a stop on (systemd.unit(5))."""
SHOW_DEPENDENTS: Final = ("systemctl", "show", f"--property={','.join(_DEPENDENTS)}", "--")

_OTHER_MANAGER: Final = ("--user", "--global", "--host", "--machine", "--capsule", "--root", "--image")
_WITHOUT_WAIT: Final = ("--no-block", "--dry-run")
_SHORT_OTHER_MANAGER: Final = re.compile("-[^-nopPst]*[CHM]")
"""Short options can be combined. After one that takes a value, the rest of the word is that value."""


class BlockedStops:
    """Watches the guard's own stops of units, and those of agents and stop commands."""

    def __init__(self, loop: Loop, run: RunTool, daemon: str, awaited: Callable[[], Iterable[int]]) -> None:
        """`awaited` returns the processes whose end the guard waits for."""
        self._loop = loop
        self._runner = Runner(run)
        self._daemon = daemon
        self._awaited = awaited
        self._stopping: set[str] = set()
        """The units that the guard has begun to stop, until they have no stop job."""
        if daemon:
            loop.call_later(POLL_INTERVAL, self._look)

    def on_stop(self, units: Iterable[str]) -> None:
        """Note that the guard is about to wait for the stop of these units."""
        if self._daemon:
            self._stopping.update(units)

    def _look(self) -> None:
        self._loop.call_later(POLL_INTERVAL, self._look)
        if not self._runner.is_busy and ((names := _names_stopped_by(self._awaited())) or self._stopping):
            self._runner.start(self._update(names))

    def _update(self, names: set[str]) -> Procedure[None]:
        begun = set(self._stopping)
        listed = yield LIST_JOBS
        if listed.status:
            return
        lines = (line.split() for line in listed.output.splitlines())
        jobs = {words[1]: words[3] for words in lines if len(words) == 4 and words[2] == "stop"}
        self._stopping -= begun - jobs.keys()
        if self._daemon not in jobs:
            return
        busy = {unit for unit, state in jobs.items() if state == "running"} - {self._daemon}
        for shown in (yield from _show(SHOW_CGROUP, busy & begun)):
            if called := _names_stopped_by(_processes_in(shown.get("ControlGroup", ""))):
                names |= called
                busy.discard(shown["Id"])  # its stop cannot finish first
        ids = {shown.get("Id", "") for shown in (yield from _show(SHOW_IDS, names))}
        yield from self._release(begun | ids, jobs, busy)

    def _release(self, wanted: set[str], jobs: Mapping[str, str], busy: set[str]) -> Procedure[None]:
        """Release these units, or first those that require them. The `busy` units finish by themselves."""
        seen = {self._daemon}
        while unit := min(wanted - seen, default=""):
            seen.add(unit)
            if jobs.get(unit) != "waiting":
                continue
            chains = yield from units_after([unit], jobs.__contains__)
            if chains is None or self._daemon not in chains:
                continue
            next_units = {later for later, chain in chains.items() if len(chain) == 2} - {self._daemon}
            for shown in (yield from _show(SHOW_DEPENDENTS, [unit])):
                dependents = next_units & set(split_names(" ".join(shown.values())))
                # A target uses nothing, and its stop would free all other units before it, such as mounts.
                users = {name for name in dependents if not name.endswith(".target")}
                wanted |= users
                if not any(jobs.get(user) == "waiting" for user in users) and busy.isdisjoint(next_units):
                    yield (*STOP_UNORDERED, unit)


def _show(command: tuple[str, ...], units: Collection[str]) -> Procedure[list[Properties]]:
    return parse_properties((yield (*command, *sorted(units))).output) if units else []


def _processes_in(cgroup: str) -> list[int]:
    with suppress(OSError):
        return [pid for path in cgroups.unit_directories([cgroup]) for pid in cgroups.pids_in(path)]
    return []


def _names_stopped_by(pids: Iterable[int]) -> set[str]:
    return {name for pid in pids for name in _operands_of_stop(_arguments_of_systemctl(pid))}


def _arguments_of_systemctl(pid: int) -> list[str]:
    with suppress(OSError):
        # The name comes first, because reading the arguments of a process that hangs on a disk can block.
        if read(f"/proc/{pid}/comm") == b"systemctl\n" and _pid_namespace(pid) == _pid_namespace("self"):
            return os.fsdecode(read(f"/proc/{pid}/cmdline")).split("\0")[1:-1]
    return []


def _pid_namespace(process: int | str) -> str:
    """A call from another PID namespace goes to the systemd of a container."""
    return os.readlink(f"/proc/{process}/ns/pid")


def _rules_out_wait(option: str) -> bool:
    """Return True if a call with this option waits for no job of this host's systemd."""
    name = option.partition("=")[0]
    if name.startswith("--"):  # systemctl accepts abbreviations
        return any(known.startswith(name) for known in (*_OTHER_MANAGER, *_WITHOUT_WAIT))
    return bool(_SHORT_OTHER_MANAGER.match(name))


def _operands_of_stop(arguments: list[str]) -> Iterator[str]:
    """Yield the units that a call stops. An option's value may be among them, but has no job."""
    verbs = ("disable", "mask") if "--now" in arguments else ()
    place = next((place for place, word in enumerate(arguments) if word in ("stop", *verbs)), len(arguments))
    if not any(map(_rules_out_wait, takewhile(lambda word: word != "--", arguments))):
        yield from (word for word in arguments[place + 1 :] if word and not word.startswith("-"))
