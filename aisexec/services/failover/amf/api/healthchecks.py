"""SA Forum healthchecks: AMF invokes a callback every period, or the component confirms its health itself."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from math import inf
from typing import Any

from aisexec.config.types.cluster import HEARTBEAT, HEARTBEAT_TIMEOUT, Check, Component, Recovery
from aisexec.services.failover.amf.drivers.dispatcher import TimerFired
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import AmfNotice, Invoked

INVOCATION_DELAY = 0.02
"""Seconds added to the period before AMF invokes a healthcheck.

OpenAIS's example program `testamf1` waits for callbacks with a timeout of one healthcheck period. It needs
that timeout to expire before the next callback arrives.
"""

PAUSE_MIN = 0.01
"""A timeout that fires this many seconds late shows that the daemon, or its whole machine, was paused."""

TIME_AFTER_PAUSE = 0.1
"""The seconds that a component then still gets. Its answer may be unread, or the callback unsent."""


@dataclass(slots=True, eq=False)
class Healthcheck:
    """A running healthcheck. Calls `on_failed` when it fails."""

    component: Component
    check: Check
    invoked: Invoked
    recovery: Recovery
    host: Host
    on_failed: Callable[[str, Recovery], None]
    is_due: Callable[[], bool] = lambda: True
    """Returns True if the component must answer healthchecks now."""
    timer: int = 0
    """The id of the running timer, which waits either for the next period or for the component's answer."""
    invocation: int = 0
    fails_at: float = inf
    """When the running timer fails the check, unless a pause extends it. That happens only once."""

    @property
    def timeout(self) -> float:
        """The seconds in which the component must answer a callback."""
        # A `safComp` block can set the same values explicitly, and they then apply.
        is_implicit = self.check == HEARTBEAT and not self.component.name.startswith("safComp=")
        return HEARTBEAT_TIMEOUT if is_implicit else self.check.duration

    def start(self) -> None:
        """Start the next period."""
        asks = self.invoked is Invoked.BY_AMF
        self.fails_at = inf if asks else self.host.context.now + self.check.period
        self.timer = self.host.dispatcher.call_later(
            self._on_event, self.check.period + (INVOCATION_DELAY if asks else 0)
        )

    def confirm(self, error: int) -> None:
        """Handle the result that the component has reported."""
        self.stop()
        if error == CsError.OK:
            self.start()
        else:
            self.on_failed(f"reports that healthcheck {self.check.key} has failed", self.recovery)

    def stop(self) -> None:
        """Cancel the healthcheck's timer and any outstanding invocation."""
        self.host.dispatcher.cancel(self.timer)
        self.host.dispatcher.cancel(self.invocation)

    def _on_event(self, event: Any) -> None:
        """Handle the end of a period, a timeout or the component's answer."""
        error = getattr(event, "error", None)
        if isinstance(event, TimerFired) and self.host.context.now > self.fails_at + PAUSE_MIN:
            self.fails_at = inf
            self.timer = self.host.dispatcher.call_later(self._on_event, TIME_AFTER_PAUSE)
        elif self.invoked is Invoked.BY_COMPONENT:
            self.on_failed(
                f"sent no healthcheck confirmation for {self.check.period:g} s ({self.check.key})",
                self.recovery,
            )
        elif not self.is_due():
            self.stop()
            self.invocation = 0
            self.start()
        elif self.invocation and error is None:
            self.stop()
            late = f"has not answered healthcheck {self.check.key} in {self.timeout:g} s"
            self.on_failed(late, self.recovery)
        elif self.invocation:
            self.invocation = 0
            self.confirm(error if error is not None else CsError.OK)
        else:
            self.invocation = self.host.dispatcher.register(self._on_event)
            self.fails_at = self.host.context.now + self.timeout
            self.timer = self.host.dispatcher.call_later(self._on_event, self.timeout)
            self.host.registry.invoke(
                AmfNotice.HEALTHCHECK, self.component.name, self.invocation, key=self.check.key
            )
