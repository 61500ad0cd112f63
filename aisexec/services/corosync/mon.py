"""The mon service: publishes memory use and load as `resources.system.*` keys.

A resource is polled only while its `max` key is set. The watchdog service acts when the limit is exceeded.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import ClassVar, Final

from aisexec.icmap import Change, TrackEvent, Value, ValueType, double, i32, text, u32, u64
from aisexec.services.base.service import Context, Service
from aisexec.services.base.timers import Alarm
from aisexec.totem.types import LOG_DEBUG, LOG_INFO, LOG_WARNING

PERIOD: Final = 3000
PERIOD_MIN: Final = 500
PERIOD_MAX: Final = 120_000
"""Default, minimum and maximum poll period in milliseconds."""

RUNNING, STOPPED, FAILED = "running", "stopped", "failed"


class Resource:
    """A monitored system resource (memory or load), with its cmap keys and poll timer."""

    def __init__(
        self,
        context: Context,
        name: str,
        idle: Value,
        read: Callable[[], Value | None],
    ) -> None:
        """`idle` is the value shown before the first poll. `read` returns None if there is no reading."""
        self.name = name
        self._prefix = f"resources.system.{name}."
        self._context = context
        self._idle = idle
        self._read = read
        self._state = STOPPED
        self._period = PERIOD
        self._max = 0.0
        self._alarm: Alarm | None = None

    def start(self) -> None:
        """Create the resource's keys, and start polling if a limit is configured."""
        keys = self._context.map
        keys.set(self._prefix + "current", self._idle)
        keys.set(self._prefix + "last_updated", u64(0))
        keys.set(self._prefix + "state", text(STOPPED))
        if not self._take_period():
            keys.set(self._prefix + "poll_period", u64(self._period))
        self._apply_limit()
        keys.track(self._prefix, self._changed, prefix=True)

    def _changed(self, change: Change) -> None:
        last = change.key.rpartition(".")[2]
        if change.event is TrackEvent.DELETE:
            self._context.log(LOG_WARNING, f'resource "{self.name}" deleted from cmap!')
            self._apply_limit()
        elif last in ("max", "poll_period"):
            self._take_period()
            self._apply_limit()

    def _take_period(self) -> bool:
        """Apply the `poll_period` key. Return False if it is missing or invalid."""
        value = self._context.map.get(self._prefix + "poll_period")
        if value is None:
            return False
        period = _as_number(value)
        if period is None or not PERIOD_MIN <= period <= PERIOD_MAX:
            shown = value.text if value.type is ValueType.STRING else period
            self._context.log(LOG_WARNING, f"Could NOT use poll_period:{shown} ms for resource {self.name}")
            return False
        if period != self._period:
            self._context.log(LOG_DEBUG, f"poll_period changing from:{self._period} to {int(period)}.")
            self._period = int(period)
        return True

    def _apply_limit(self) -> None:
        """Start, restart or stop polling according to the `max` key."""
        if self._alarm is not None:
            self._alarm.cancel()
            self._alarm = None
        value = self._context.map.get(self._prefix + "max")
        limit = None if value is None else _as_number(value)
        if limit is None:
            self._enter(STOPPED)
            return
        self._max = limit
        self._enter(RUNNING)
        self._poll()

    def _poll(self) -> None:
        self._alarm = self._context.call_later(self._period / 1000, self._poll)
        value = self._read()
        if value is None:
            return
        keys = self._context.map
        keys.set(self._prefix + "current", value)
        keys.set(self._prefix + "last_updated", u64(self._context.machine.nanoseconds()))
        number = value.real if value.type is ValueType.DOUBLE else value.number
        if number > self._max and self._state != FAILED:
            self._enter(FAILED)

    def _enter(self, state: str) -> None:
        if state == self._state:
            return
        event = "failure" if state == FAILED else "config_changed"
        self._context.log(
            LOG_INFO, f'Fsm:{self.name} event "{event}", state "{self._state}" --> "{state}"'
        )
        self._state = state
        self._context.map.set(self._prefix + "state", text(state))


class Mon(Service):
    """Monitors the machine's memory use and 15-minute load average."""

    id: ClassVar[int] = 6
    name: ClassVar[str] = "corosync resource monitoring service"
    subsystem: ClassVar[str] = "MON"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._resources = (
            Resource(context, "memory_used", i32(0), self._memory_used),
            Resource(context, "load_15min", double(0), self._load),
        )

    def start(self) -> None:
        """Create the keys of both resources."""
        for resource in self._resources:
            resource.start()

    def _memory_used(self) -> Value | None:
        memory = self.context.machine.memory()
        if memory is None or memory.total <= 0:
            return None
        percent = (memory.total - memory.free) * 100 // memory.total
        return u32(percent) if 0 < percent <= 100 else None

    def _load(self) -> Value | None:
        load = self.context.machine.load_15min()
        return double(load) if load is not None and load > 0 else None


def _as_number(value: Value) -> float | None:
    """Return a cmap value as a number, parsing strings; None if it is not a usable number."""
    if value.type is ValueType.STRING:
        try:
            number = float(value.text)
        except ValueError:
            return None
        return number if abs(number) <= 2**63 else None
    if value.type in (ValueType.FLOAT, ValueType.DOUBLE):
        return value.real if abs(value.real) <= 2**63 else None
    return None if value.type is ValueType.BINARY else float(value.number)
