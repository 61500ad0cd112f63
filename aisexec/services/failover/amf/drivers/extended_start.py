"""Lets a systemd unit extend its start timeout with EXTEND_TIMEOUT_USEC, as a database does in a recovery.

systemd does not show the extended time. But it ends a start whose time is up, so the guard's timeout need
only stay out of the way until that happens.

A reload of systemd cancels the extensions that a unit has sent, and the guard reloads whenever it starts or
stops a unit. So once a unit has outlasted its own timeout, the guard writes the longest extension into the
unit's drop-in as TimeoutStartSec. A reload in the two seconds before that still ends the start.

A unit that hangs after an extension may use the whole hour. A move is refused during the start, and a restart
of the daemon waits for it. A standby, a shutdown and an expired lease end the start.
"""

from __future__ import annotations

from collections.abc import Mapping
from enum import Enum, auto
from typing import Final

from aisexec.config.types.cluster import Component
from aisexec.services.base.programs import Command, Ran
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec.services.failover.amf.drivers.systemd import SHOW_TIMEOUT
from aisexec.services.failover.amf.limits import START_EXTENSION_MAX
from aisexec_guard.core.unit_members import SHOW_START_PROGRESS, parse_properties

LEAD_TIME: Final = 10.0
"""Seconds before the unit's own timeout at which systemd is first asked. A busy one answers slowly."""
POLL_INTERVAL: Final = 1.0
TIMER_SLACK: Final = 0.5
"""Seconds by which systemd may be late with a timeout. Its timers have an accuracy of 250 ms."""

_TIMED_STATES: Final = ("condition", "start-pre", "start", "start-post")
"""The values of SubState in which systemd enforces TimeoutStartSec. Each gets that time afresh."""


class _Phase(Enum):
    PLAIN = auto()
    """The usual timeout applies."""
    TIMED_BY_SYSTEMD = auto()
    EXTENDED = auto()
    """The unit has outlasted its own timeout, and systemd has not ended it."""


class StartExtension:
    """Follows one `systemctl start`, which is the request `number`, until `close`."""

    def __init__(self, host: Host, component: Component, number: int, own_timeout: float) -> None:
        self._host = host
        self._component = component
        self._number = number
        self._own_timeout = own_timeout
        self._phase = _Phase.PLAIN
        self._asked_at = 0.0
        self._awaited = host.dispatcher.call_later(self._ask, max(POLL_INTERVAL, own_timeout - LEAD_TIME))

    def close(self) -> None:
        """Stop asking systemd."""
        self._host.dispatcher.cancel(self._awaited)

    def on_start_ended(self) -> None:
        """Give the unit its own timeout back. After a cancelled start, the stop does that."""
        self._enter(_Phase.PLAIN)

    def _ask(self, event: object) -> None:
        host = self._host
        self._asked_at = host.context.now
        self._awaited = host.dispatcher.register(self._on_shown)
        query = Command((*SHOW_START_PROGRESS, self._component.systemd_unit), {}, keeps=False)
        host.programs.run(self._awaited, self._component.name, query, SHOW_TIMEOUT)

    def _on_shown(self, result: Ran) -> None:
        if not (result.status or result.timed_out):  # without an answer, the last one stands
            shown = next(iter(parse_properties(result.output)), {})
            if not _can_extend(shown):
                return
            self._enter(self._phase_of(shown))
        self._awaited = self._host.dispatcher.call_later(self._ask, POLL_INTERVAL)

    def _phase_of(self, shown: Mapping[str, str]) -> _Phase:
        if shown.get("SubState") not in _TIMED_STATES:
            # The reply to a start that has just succeeded must not lose against the usual timeout.
            return self._phase if shown.get("Result") == "success" else _Phase.PLAIN
        changed_at = shown.get("StateChangeTimestampMonotonic", "")
        seconds = self._asked_at - int(changed_at) / 1e6 if changed_at.isdecimal() else 0.0
        is_extended = self._phase is _Phase.EXTENDED or seconds > self._own_timeout + TIMER_SLACK
        return _Phase.EXTENDED if is_extended else _Phase.TIMED_BY_SYSTEMD

    def _enter(self, phase: _Phase) -> None:
        if phase is self._phase:
            return
        self._phase = phase
        step = self._component
        timeout = step.times.instantiate + (0.0 if phase is _Phase.PLAIN else START_EXTENSION_MAX)
        is_extended = phase is _Phase.EXTENDED
        self._host.programs.extend_start(self._number, step.name, timeout, is_extended=is_extended)


def _can_extend(shown: Mapping[str, str]) -> bool:
    """Return True if systemd accepts the unit's notifications, and would end a start that hangs."""
    return shown.get("NotifyAccess", "none") != "none" and shown.get("TimeoutStartUSec") != "infinity"
