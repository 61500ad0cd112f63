"""Finds the host's units that must not be ordered before the daemon, and keeps the agents' target active.

`DropIns` makes HOST_UNITS outlive the daemon. That order does harm if the unit also comes after the daemon,
as libvirt does through a remote mount that needs DLM. systemd would break the cycle at shutdown by dropping
any of its stop jobs.

Agents and operators add orders at any time, but each needs a reload of systemd. So a search follows it.
"""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Final

from aisexec_guard.core.unit_members import parse_properties
from aisexec_guard.kernel.drop_ins import AGENTS_TARGET, DropIns, host_unit
from aisexec_guard.kernel.loop import Loop, now
from aisexec_guard.kernel.order_search import (
    FAILURE_DELAY,
    Chains,
    Procedure,
    Runner,
    RunTool,
    cycle_advice,
    units_after,
)

POLL_INTERVAL: Final = 1.0
"""Seconds between two looks for a reason to search."""
CHECK_INTERVAL: Final = 60.0
"""Seconds between two searches without such a reason."""

GENERATED_UNITS: Final = Path("/run/systemd/generator")
"""systemd writes this directory again in every reload (systemd.generator(7))."""

SHOW_AGENTS_TARGET: Final = ("systemctl", "show", "--property=LoadState,ActiveState,Job", AGENTS_TARGET)
START_AGENTS_TARGET: Final = (
    "systemctl", "start", "--no-block", "--job-mode=ignore-dependencies", AGENTS_TARGET,
)  # fmt: skip
"""Only an active target keeps its order. In this mode, it neither starts an engine nor waits for one."""


class HostOrder:
    """Tells `DropIns` which of the host's units to leave out."""

    def __init__(self, loop: Loop, run: RunTool, drop_ins: DropIns, log: Callable[[str], object]) -> None:
        self._loop = loop
        self._runner = Runner(run)
        self._drop_ins = drop_ins
        self._log = log
        self._searched: tuple[int, frozenset[str]] | None = None
        """The time of systemd's last reload, and the unneeded units, when the last search began."""
        self._due_at = 0.0
        self._warnings: set[str] = set()
        """The last search's warnings. They are not repeated while they hold."""
        if drop_ins.daemon:
            loop.call_later(POLL_INTERVAL, self._look)

    def _look(self) -> None:
        self._loop.call_later(POLL_INTERVAL, self._look)
        if self._runner.is_busy or self._drop_ins.is_pending:
            return
        state = _last_reload(), self._drop_ins.unneeded
        if state != self._searched or now() >= self._due_at:
            self._searched = state
            self._due_at = now() + CHECK_INTERVAL
            self._runner.start(self._update())

    def _update(self) -> Procedure[None]:
        # Inactive units count too, because they can start without a reload.
        cycles = yield from units_after([self._drop_ins.daemon], lambda unit: unit != "shutdown.target")
        if cycles is None:
            self._due_at = now() + FAILURE_DELAY
            return
        self._drop_ins.leave_out(cycles)
        self._warn(cycles)
        shown = yield SHOW_AGENTS_TARGET
        # The start would merge into a job that Pacemaker has queued, and end that job's wait for storage.
        if {"LoadState": "loaded", "ActiveState": "inactive", "Job": ""} in parse_properties(shown.output):
            yield START_AGENTS_TARGET

    def _warn(self, cycles: Chains) -> None:
        unneeded = self._drop_ins.unneeded

        def is_needed(unit: str) -> bool:
            return host_unit(unit) not in ("", *unneeded)

        chains = {chain for unit, chain in cycles.items() if is_needed(unit)}
        # The advice for the first of the host's units in a chain also helps the later ones.
        warnings = {_cycle_warning(chain) for chain in chains if not any(map(is_needed, chain[:-1]))}
        for warning in sorted(warnings - self._warnings):
            self._log(warning)
        self._warnings = warnings


def _last_reload() -> int:
    try:
        return GENERATED_UNITS.stat().st_ctime_ns
    except OSError:
        return 0


def _cycle_warning(chain: tuple[str, ...]) -> str:
    return (
        f"A shutdown will stop {chain[-1]} before the services that may need it, because "
        f"systemd starts units in this order: {', '.join(chain)}. {cycle_advice(chain)}"
    )
