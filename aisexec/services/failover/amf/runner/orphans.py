"""Stops orphans: components that kept running during a daemon restart but have been removed from amf.conf."""

from __future__ import annotations

import re
from functools import partial
from typing import Any, Final

from aisexec.services.base.programs import Busy, Stopped
from aisexec.services.failover.amf.drivers.environment import Host
from aisexec.services.failover.amf.drivers.mount import frees_busy_mounts
from aisexec.services.failover.amf.limits import STOP_RETRY_INTERVAL
from aisexec.services.failover.amf.names import short_name
from aisexec.totem.types import LOG_WARNING

ORPHAN_STOP_TIMEOUT: Final = 10.0
"""Seconds between asking an orphan to stop and killing it."""

_MOUNT: Final = re.compile(r"mount(-\d+)?")
"""Matches the names that `mount` steps get."""


class Orphans:
    """Stops orphans, retrying until the guard confirms. `bool(orphans)` is True while any may still run."""

    def __init__(self, host: Host, unstoppable: set[str]) -> None:
        self._host = host
        self._unstoppable = unstoppable
        self._running: set[str] = set()

    def __bool__(self) -> bool:
        return bool(self._running)

    def add(self, component: str) -> None:
        """Begin stopping an orphan."""
        self._running.add(component)
        self._stop(component)

    def clear(self) -> None:
        """Forget all orphans. Called after the guard has stopped everything."""
        self._running.clear()

    def _stop(self, component: str) -> None:
        number = self._host.dispatcher.register(partial(self._on_event, component))
        self._host.programs.stop(number, component, ORPHAN_STOP_TIMEOUT)

    def _on_event(self, component: str, event: Any) -> None:
        if isinstance(event, Busy):  # no service is left whose status could show it
            text = f"Waiting to stop {component}, which is no longer in amf.conf: {event.reason}"
            self._host.context.log(LOG_WARNING, text)
        elif not isinstance(event, Stopped):  # the retry timer
            self._stop(component)
        elif event.problem:
            # A component in `_unstoppable` gets the node fenced.
            if frees_busy_mounts(self._host.programs) or not _MOUNT.fullmatch(short_name(component)):
                self._unstoppable.add(component)
            self._host.dispatcher.call_later(partial(self._on_event, component), STOP_RETRY_INTERVAL)
        else:
            self._running.discard(component)
            self._unstoppable.discard(component)
