"""Tells when the ring last stood still. Clients' calls wait then, so a silent client need not be hung."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from aisexec.node.sync import Sync
from aisexec.services.base.service import Service
from aisexec.totem.core import State
from aisexec.totem.stack import Totem

TOKEN_WAIT: Final = 0.05
"""Seconds since the token's last visit after which a node that has something to send counts as waiting."""

ROTATIONS_WAIT: Final = 2
"""On a slow or busy ring, the node counts as waiting only after this many of its usual rotations."""


class Standstill:
    """Reads the state of Totem and of the services. It sends nothing and has no timer."""

    def __init__(self, totem: Totem, sync: Sync, services: Mapping[int, Service]) -> None:
        self._totem = totem
        self._sync = sync
        self._services = services
        self.synchronised_at = 0.0

    @property
    def is_ring_unsettled(self) -> bool:
        """True until all services have decided on the ring. They wait for the slowest member."""
        return self._sync.running or any(service.is_deciding for service in self._services.values())

    def last_at(self, now: float) -> float:
        """Implements `Context.standstill_at`."""
        core = self._totem.core
        is_token_wanted = bool(core.send_queue) or core.token_callback_wanted
        # An idle ring holds its token for less than the retransmission timeout.
        idle_time = core.settings.token_retransmit
        busy_time = max(TOKEN_WAIT, min(ROTATIONS_WAIT * core.expected_rotation, idle_time))
        is_token_late = now - core.last_token_at > (busy_time if is_token_wanted else idle_time)
        is_blocked = core.state is not State.OPERATIONAL or self._totem.stalls.is_suspected
        if is_token_late or is_blocked or self.is_ring_unsettled:
            return now
        waits = (service.waited_until for service in self._services.values())
        return max(core.token_resumed_at, self.synchronised_at, *waits)
