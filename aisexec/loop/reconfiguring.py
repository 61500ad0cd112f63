"""Carries out configuration changes at run time: reads files in a thread and applies changes one at a time.
"""

from __future__ import annotations

import sys
import time
from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, Protocol

import gevent
from gevent.event import AsyncResult

from aisexec.config.types.options import ConfigResult, ExecutiveOptions, FileTask
from aisexec.icmap import Icmap
from aisexec.node.effects import LoggingKeysChanged, ReadConfiguration, Reconfigured, TotemKeysChanged
from aisexec.node.executive import Executive
from aisexec.services.configuration.reload import publish_error
from aisexec.totem.settings import Settings

TOTEM_KEYS_PERIOD = 1.0
"""The period in seconds to which TOTEM_KEYS_MAX applies."""

TOTEM_KEYS_MAX = 20
"""Changes of totem keys in cmap are applied at most this often per period. Further ones are postponed."""

READING_SWITCH_INTERVAL = 0.0005
"""The seconds for which the thread that reads the configuration may keep the GIL from the event loop."""

LOGGING_KEYS_DELAY = 0.05
"""Changes of logging keys in cmap are collected for this many seconds and then applied together."""

ConfigurationEffect = ReadConfiguration | Reconfigured | TotemKeysChanged | LoggingKeysChanged


class Configuration(Protocol):
    """Reads the configuration files, and applies them to everything outside the executive."""

    def start(self, on_addresses: Callable[[ExecutiveOptions], None]) -> None:
        """Keep looking up the names that do not resolve. `on_addresses` gets the completed options."""

    def stop(self) -> None:
        """End the lookups."""

    def read(self) -> ConfigResult:
        """Read and check the configuration files. This runs in a separate thread."""

    def carry_out(self, task: FileTask) -> ConfigResult:
        """Check or install files. This runs in a separate thread."""

    def take_effect(self, world: object) -> list[str]:
        """Apply a configuration that `read()` prepared. Return a message for each change that failed."""

    def totem_keys_changed(self, map: Icmap) -> Settings | None:
        """Return Totem's new settings after a change in cmap, or None to keep the current ones."""

    def logging_keys_changed(self, map: Icmap) -> None:
        """Reconfigure the log after a change of logging keys in cmap."""


class NoConfiguration:
    """The `Configuration` of an executive that was not started from a file."""

    def start(self, on_addresses: Callable[[ExecutiveOptions], None]) -> None:
        pass

    def stop(self) -> None:
        pass

    def read(self) -> ConfigResult:
        return ConfigResult(("this daemon has no configuration file",), None)

    def carry_out(self, task: FileTask) -> ConfigResult:
        return self.read()

    def take_effect(self, world: object) -> list[str]:
        return []

    def totem_keys_changed(self, map: Icmap) -> Settings | None:
        return None

    def logging_keys_changed(self, map: Icmap) -> None:
        pass


class Reconfiguring:
    """Carries out an executive's effects that concern its configuration."""

    def __init__(
        self, executive: Executive, configuration: Configuration, turn: Callable[[], object]
    ) -> None:
        """`turn` carries out the executive's pending effects after it has been given input."""
        self._executive = executive
        self._configuration = configuration
        self._turn = turn
        self._loop = gevent.get_hub().loop
        self._now = time.monotonic
        self._readings: deque[ReadConfiguration] = deque()
        """The requested reads. The first is in progress."""
        self._keys_since = float("-inf")
        self._keys_count = 0
        self._keys_timer: Any = None
        self._logging_timer: Any = None
        self._stopped = False

    def start(self) -> None:
        """Begin the lookups of unresolved names. Call this once the transport is open."""
        self._configuration.start(self._executive.use_addresses)

    def stop_lookups(self) -> None:
        """End those lookups, because an answer would reopen a transport that has been closed."""
        self._configuration.stop()

    def carry_out(self, effect: ConfigurationEffect) -> None:
        """Carry out one configuration effect."""
        match effect:
            case ReadConfiguration():
                self._readings.append(effect)
                if len(self._readings) == 1:
                    self._read()
            case Reconfigured(world):
                if failures := self._configuration.take_effect(world):
                    publish_error(self._executive.map, failures)
            case TotemKeysChanged():
                self._keys_changed()
            case LoggingKeysChanged():
                self._logging_keys_changed()

    def stop(self) -> None:
        """Stop the timers and give the executive no more input."""
        self._stopped = True
        for timer in (self._keys_timer, self._logging_timer):
            if timer is not None:
                timer.stop()

    def _read(self) -> None:
        """Read the configuration in a thread, so that files, DNS and parsing do not delay the token."""
        interval = sys.getswitchinterval()
        sys.setswitchinterval(READING_SWITCH_INTERVAL)

        def done(result: AsyncResult[ConfigResult]) -> None:
            sys.setswitchinterval(interval)
            findings = result.value
            if findings is None:
                findings = ConfigResult((f"reading the configuration failed: {result.exception!r}",), None)
            self._have_read(findings)

        task = self._readings[0].task
        work = self._configuration.read if task is None else partial(self._configuration.carry_out, task)
        gevent.get_hub().threadpool.spawn(work).rawlink(done)

    def _have_read(self, findings: ConfigResult) -> None:
        serial = self._readings.popleft().serial
        if self._stopped:
            return
        self._executive.configuration_read(serial, findings, self._now())
        if self._readings:
            self._read()
        self._turn()

    def _keys_changed(self) -> None:
        """Apply changed totem keys at once, as corosync does, but rate-limit a client that keeps changing
        them.
        """
        if self._keys_timer is not None:
            return
        now = self._now()
        if now >= self._keys_since + TOTEM_KEYS_PERIOD:
            self._keys_since, self._keys_count = now, 0
        self._keys_count += 1
        if self._keys_count > TOTEM_KEYS_MAX:
            self._keys_timer = timer = self._loop.timer(TOTEM_KEYS_PERIOD)
            timer.start(self._take_keys)
        else:
            self._take_keys()

    def _take_keys(self) -> None:
        self._keys_timer = None
        settings = self._configuration.totem_keys_changed(self._executive.map)
        if settings is not None:
            self._executive.change_settings(settings, self._now())
        self._turn()

    def _logging_keys_changed(self) -> None:
        if self._logging_timer is None:
            self._logging_timer = timer = self._loop.timer(LOGGING_KEYS_DELAY)
            timer.start(self._take_logging_keys)

    def _take_logging_keys(self) -> None:
        self._logging_timer = None
        self._configuration.logging_keys_changed(self._executive.map)
