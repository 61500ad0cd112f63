"""SA Forum healthchecks: AMF invokes a callback every period, or the component confirms its health itself.

A program does not fail a healthcheck while its calls wait for the ring or for a lost node, for up to 120 s.
On a working ring, it gets no extra time. <!-- promise: amf-check-waits-for-ring -->

A component in a `group` block or without saAmfCompInstantiateCmd is started and stopped by its operator. It
gets work only while it is registered, and is told to stop if its node is isolated or it misses a healthcheck.
After a missed check, the cluster fails over without waiting for the component, which must register again.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from math import inf

from aisexec.config.types.cluster import HEARTBEAT, HEARTBEAT_TIMEOUT, Check, Component, Recovery
from aisexec.services.failover.amf.drivers.dispatcher import Answered, TimerFired
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import AmfNotice, Invoked
from aisexec_ipc.limits import STANDSTILL_MAX

INVOCATION_DELAY = 0.02
"""Seconds added to the period before AMF invokes a healthcheck.

OpenAIS's example program `testamf1` waits for callbacks with a timeout of one healthcheck period. It needs
that timeout to expire before the next callback arrives.
"""

PAUSE_MIN = 0.01
"""A timeout that fires this many seconds late shows that the daemon, or its whole machine, was paused."""

TIME_AFTER_PAUSE = 0.1
"""The seconds that a component then still gets. Its answer may be unread, or the callback unsent."""

RING_TEST_TIME = 0.1
"""Seconds before the timeout at which the daemon asks for the token, to see whether the ring still moves."""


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
    _awaited_since: float = 0.0
    """When the wait for the outstanding answer or confirmation began."""
    _counted_since: float = 0.0
    """When the component last got its whole time."""
    _began_in_standstill: bool = False
    """True if the ring stood still at `_counted_since`. The end of a short standstill has no record."""

    @property
    def timeout(self) -> float:
        """The seconds in which the component must answer a callback."""
        # A `safComp` block can set the same values explicitly, and they then apply.
        is_implicit = self.check == HEARTBEAT and not self.component.name.startswith("safComp=")
        return HEARTBEAT_TIMEOUT if is_implicit else self.check.duration

    @property
    def _allowed(self) -> float:
        """The seconds for which AMF waits for an answer or a confirmation."""
        return self.timeout if self.invoked is Invoked.BY_AMF else self.check.period

    def start(self) -> None:
        """Start the next period."""
        if self.invoked is Invoked.BY_AMF:
            delay = self.check.period + INVOCATION_DELAY
            self.timer = self.host.dispatcher.call_later(self._on_period, delay)
        else:
            self._await_component()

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
        self.invocation = 0

    def _on_period(self, event: TimerFired) -> None:
        """Invoke the component's callback."""
        if not self.is_due():
            self.start()
            return
        self.invocation = self.host.dispatcher.register(self._on_answer)
        self._await_component()
        self.host.registry.invoke(
            AmfNotice.HEALTHCHECK, self.component.name, self.invocation, key=self.check.key
        )

    def _on_answer(self, event: Answered) -> None:
        self.confirm(event.error if self.is_due() else CsError.OK)

    def _await_component(self) -> None:
        self._awaited_since = self._counted_since = now = self.host.context.now
        self._began_in_standstill = False
        self.fails_at = now + self._allowed
        until_test = max(self._allowed - RING_TEST_TIME, self._allowed / 2)
        self.timer = self.host.dispatcher.call_later(self._test_ring, until_test)

    def _test_ring(self, event: TimerFired) -> None:
        """Ask for the token. A call can wait for other nodes although this node has nothing left to send."""
        context = self.host.context
        context.want_token()
        self.timer = self.host.dispatcher.call_later(self._on_timeout, max(self.fails_at - context.now, 0.0))

    def _on_timeout(self, event: TimerFired) -> None:
        """Fail the check, unless the ring or the daemon may have held up the component."""
        now = self.host.context.now
        standstill_at = self.host.context.standstill_at
        has_stood_still = self._began_in_standstill or standstill_at > self._counted_since
        if not self.is_due():
            self.confirm(CsError.OK)
        elif has_stood_still and now < self._awaited_since + STANDSTILL_MAX:
            self._counted_since = now
            self._began_in_standstill = standstill_at == now
            self.fails_at = now + self._allowed
            self.timer = self.host.dispatcher.call_later(self._on_timeout, self._allowed)
        elif now > self.fails_at + PAUSE_MIN:
            self.fails_at = inf
            self.timer = self.host.dispatcher.call_later(self._on_timeout, TIME_AFTER_PAUSE)
        else:
            self.stop()
            self.on_failed(self._describe_timeout(), self.recovery)

    def _describe_timeout(self) -> str:
        if self.invoked is Invoked.BY_COMPONENT:
            return f"sent no healthcheck confirmation for {self.check.period:g} s ({self.check.key})"
        return f"has not answered healthcheck {self.check.key} in {self.timeout:g} s"
