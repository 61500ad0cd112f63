"""The wd service: feeds a watchdog, which resets the machine if the daemon hangs or a resource fails.

Resources are cmap keys resources.<type>.<name>.*, written by SAM processes and the mon service. A resource
with the keys `state` and `recovery` is watched, and its owner must update `last_updated` in time. Without
resources.watchdog_device no device is opened, but other recovery actions still apply.

With amf.self_fence, the device is fed only while AMF has no objection (see `Condition`).
"""

from __future__ import annotations

from collections.abc import Callable
from typing import ClassVar, Final

from aisexec.config.types.failover_time import RESET_FACTOR
from aisexec.icmap import Change, TrackEvent, ValueType, is_key, u32, u64
from aisexec.limits import WATCHED_RESOURCES_MAX
from aisexec.services.base.machine import Watchdog
from aisexec.services.base.service import Context, Service
from aisexec.services.base.timers import Alarm
from aisexec.services.corosync.watchdog.resource import PERIOD, Resource
from aisexec.totem.types import LOG_CRIT, LOG_DEBUG, LOG_ERR, LOG_INFO, LOG_WARNING
from aisexec_ipc.structure import NamedTuple

DEVICE_KEY: Final = "resources.watchdog_device"
TIMEOUT_KEY: Final = "resources.watchdog_timeout"
TIMEOUT: Final = 6
TIMEOUT_MIN: Final = 2
TIMEOUT_MAX: Final = 120
"""Default, minimum and maximum watchdog timeout in seconds."""

SELF_FENCE_KEY: Final = "amf.self_fence"
SELF_FENCE_INTERVAL: Final = 0.5
"""Seconds between keepalives with self-fencing. It is short, so that a stop has nearly the whole timeout."""

LOG_ALERT: Final = 1


class Condition(NamedTuple):
    """What self-fencing asks of AMF, and what it reports."""

    objection: Callable[[], str] = lambda: ""
    """Returns why the device must not be fed, or an empty string."""
    may_disarm: Callable[[], bool] = lambda: True
    on_reset_time: Callable[[float], None] = lambda seconds: None
    """Is given the seconds from the last keepalive to a certain reset, or 0 if there may be none."""


class Wd(Service):
    """Feeds the watchdog device for as long as no watched resource has failed."""

    id: ClassVar[int] = 7
    name: ClassVar[str] = "corosync watchdog service"
    subsystem: ClassVar[str] = "WD"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._device: Watchdog | None = None
        self._timeout = TIMEOUT
        self._healthy = True
        self._alarm: Alarm | None = None
        self._resources: dict[str, Resource] = {}
        self.condition = Condition()
        self._self_fences = False
        self._objection = ""
        self._failures = 0
        """The device's count of failed keepalives at the last one that was sent."""
        self._is_failing = False
        self._knows_timeout = False

    def start(self) -> None:
        """Open the watchdog device, if one is configured, and start watching resources."""
        self._take_timeout()
        self.context.map.track(TIMEOUT_KEY, self._timeout_changed, events=TrackEvent.MODIFY)
        self._self_fences = self.context.map.text(SELF_FENCE_KEY) == "yes"
        self._open_when_allowed()
        for key in self.context.map.keys("resources."):
            if key.count(".") == 3 and key.endswith(".state"):
                self._watch(key)
        for kind in ("process", "system"):
            self.context.map.track(f"resources.{kind}.", self._changed, prefix=True)
        if not any(resource.watched for resource in self._resources.values()):
            self.context.log(LOG_INFO, "no resources configured.")

    # The device.

    def _open_when_allowed(self) -> None:
        # Opening feeds the device, and the other nodes may count on the timer that a crashed daemon has left.
        if self._self_fences and self.condition.objection():
            self.context.call_later(SELF_FENCE_INTERVAL, self._open_when_allowed)
            return
        self._open()
        if self._self_fences and not self._knows_timeout:
            what = "cannot be opened" if self._device is None else "does not report its timeout"
            text = f"Self-fencing is not in effect on this node, because the watchdog {what}"
            self.context.log(LOG_ERR, f"{text}. Check resources.watchdog_device, and restart the daemon")

    def _open(self) -> None:
        path = self._device_path()
        if not path:
            return
        try:
            self._device = self.context.machine.open_watchdog(path)
        except FileNotFoundError:
            self.context.log(LOG_WARNING, f"No watchdog {path}, try modprobe <a watchdog>, softdog for one")
            return
        except OSError as error:
            self.context.log(
                LOG_WARNING, f"Watchdog {path} exists but couldn't be opened: {error.strerror}."
            )
            return
        self.context.log(LOG_INFO, f"Watchdog {path} is now being tickled by aisexec.")
        self.context.log(LOG_DEBUG, self._device.identity)
        self._apply(self._timeout)
        self._knows_timeout = self._device.timeout > 0
        if self._self_fences:
            self._device.may_disarm = self.condition.may_disarm
        self._tickle()

    def _device_path(self) -> str:
        value = self.context.map.get(DEVICE_KEY)
        if value is None:
            self.context.log(LOG_INFO, "Watchdog not enabled by configuration")
            return ""
        path = value.text if value.type is ValueType.STRING else ""
        if path in ("", "off"):
            self.context.log(LOG_INFO, "Watchdog disabled by configuration")
            return ""
        return path

    def _apply(self, seconds: int) -> None:
        """Set the device's timeout, or adopt the device's own if it refuses."""
        self._timeout = seconds
        device = self._device
        if device is None:
            return
        if not device.set_timeout(seconds):
            self.context.log(
                LOG_WARNING,
                f"Could not change the Watchdog timeout from {device.timeout} to {seconds} seconds",
            )
            self._timeout = device.timeout or seconds
        self.context.log(LOG_DEBUG, f"The Watchdog timeout is {self._timeout} seconds")

    def _tickle(self) -> None:
        if self._device is None:
            return
        if not self._healthy:
            self.context.log(LOG_ALERT, "NOT tickling the watchdog!")
            return
        self._check_failures(self._device)
        if not self._is_withheld():
            self._device.keep_alive()
        if self._self_fences:
            is_armed = self._knows_timeout and not self._is_failing
            self.condition.on_reset_time(RESET_FACTOR * self._timeout if is_armed else 0)
        interval = SELF_FENCE_INTERVAL if self._self_fences else max(self._timeout, 1) / 2
        self._alarm = self.context.call_later(interval, self._tickle)

    def _check_failures(self, device: Watchdog) -> None:
        """Log when keepalives begin and cease to fail. Their results arrive late, from another thread."""
        if self._objection:  # none was sent
            return
        failures, was_failing = device.keep_alive_failures, self._is_failing
        self._is_failing, self._failures = failures > self._failures, failures
        if self._is_failing and not was_failing:
            text = "The watchdog refuses keepalives: it may reset this node, or may not work at all"
            self.context.log(LOG_ERR, f"{text}. Check resources.watchdog_device and the kernel log")
        elif was_failing and not self._is_failing:
            self.context.log(LOG_INFO, "The watchdog accepts keepalives again")

    def _is_withheld(self) -> bool:
        before, self._objection = self._objection, self.condition.objection() if self._self_fences else ""
        if self._objection and not before:
            text = f"Self-fencing: {self._objection}; the watchdog resets this node within {self._timeout} s"
            self.context.log(LOG_CRIT, text)
        elif before and not self._objection:
            self.context.log(LOG_WARNING, "Self-fencing is cancelled, because its cause has gone")
        return bool(self._objection)

    def _take_timeout(self) -> None:
        value = self.context.map.get(TIMEOUT_KEY)
        wanted = value.number if value is not None and value.type is ValueType.U32 else None
        if wanted is not None and TIMEOUT_MIN <= wanted <= TIMEOUT_MAX:
            self._timeout = wanted
            return
        if value is not None:
            self._out_of_range()
        self.context.map.set(TIMEOUT_KEY, u32(self._timeout))

    def _timeout_changed(self, change: Change) -> None:
        assert change.new is not None
        wanted = change.new.number if change.new.type is ValueType.U32 else 0
        if not TIMEOUT_MIN <= wanted <= TIMEOUT_MAX:
            self._out_of_range()
            if wanted != self._timeout:
                self.context.map.set(TIMEOUT_KEY, u32(self._timeout))
        elif wanted != self._timeout and self._self_fences:  # the other nodes rely on the announced time
            self.context.log(LOG_WARNING, "With self_fence, a new watchdog_timeout needs a restart")
            self.context.map.set(TIMEOUT_KEY, u32(self._timeout))
        elif wanted != self._timeout:
            self._apply(wanted)
            if self._alarm is not None:
                self._alarm.cancel()
            self._tickle()  # the pending timer may be too late for the new timeout

    def _out_of_range(self) -> None:
        self.context.log(
            LOG_WARNING, f"Set watchdog_timeout is out of range ({TIMEOUT_MIN}..{TIMEOUT_MAX})."
        )

    # Resources.

    def _changed(self, change: Change) -> None:
        prefix, _, last = change.key.rpartition(".")
        if prefix.count(".") != 2:
            return
        resource = self._resources.get(prefix + ".")
        if resource is None:
            if last == "state" and change.event is TrackEvent.ADD:
                self._watch(change.key)
        elif change.event is TrackEvent.DELETE:
            if last == "state":
                self.context.log(LOG_WARNING, f'resource "{resource.name}" deleted from cmap!')
                self._resources.pop(prefix + ".").end()
        elif last not in ("last_updated", "current"):
            resource.reconsider()

    def _watch(self, key: str) -> None:
        prefix = key.removesuffix("state")
        if len(self._resources) >= WATCHED_RESOURCES_MAX:
            self.context.log(
                LOG_WARNING, f"{key} is not watched: limit of {WATCHED_RESOURCES_MAX} resources reached"
            )
            return
        if not is_key(prefix + "poll_period"):
            self.context.log(LOG_WARNING, f"{key} is not watched: its other keys would be too long")
            return
        if self.context.map.get(prefix + "poll_period") is None:
            self.context.map.set(prefix + "poll_period", u64(PERIOD))
        self._resources[prefix] = Resource(self.context, prefix, self._failed)
        self._resources[prefix].begin()

    def _failed(self, resource: Resource, recovery: str) -> None:
        self.context.log(LOG_CRIT, f'{recovery} resource "{resource.name}" failed!')
        if recovery in ("watchdog", "quit"):
            self._healthy = False
        elif recovery in ("reboot", "shutdown"):
            try:
                self.context.machine.end(power_off=recovery == "shutdown")
            except OSError as error:
                self.context.log(LOG_CRIT, f"{recovery} is not possible: {error.strerror}")
