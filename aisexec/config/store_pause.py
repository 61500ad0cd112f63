"""Estimate how long the key-value store pauses when a node is lost, and the Patroni timeouts that fit."""

from __future__ import annotations

from math import ceil
from typing import Final, NamedTuple

from aisexec.config.fence_keys import fence_topology
from aisexec.config.model import Effective
from aisexec.config.schema import Values

RESUME_TIME: Final = 1.0
"""Seconds allowed for a new ring to synchronise and to write its view to the disks."""
FENCE_TIME: Final = 5.0
"""Seconds that a fence device is assumed to take. The configuration has only an upper limit."""

LOOP_WAIT: Final = 5
RETRY_SPARE: Final = 3.0
"""Seconds added to the pause, because Patroni sleeps between attempts and makes none in its last second."""
RETRY_TIMEOUT_MIN: Final = 10
"""Patroni's default, which also applies to its calls to PostgreSQL."""


class Pause(NamedTuple):
    """The longest pause after the loss of one node, and the terms of that sum."""

    seconds: float
    terms: str


class PatroniTimeouts(NamedTuple):
    """Patroni's settings of these names, in seconds."""

    ttl: int
    loop_wait: int
    retry_timeout: int


def longest_pause(root: Values, config: Effective) -> Pause | None:
    """Return the pause of a cluster without a quorum device, or None if the store waits for the lost node."""
    totem, quorum = config.totem, config.quorum
    ring = totem.token + totem.consensus
    resume = f"{RESUME_TIME:g} s to resume"
    if quorum.two_node:
        if not fence_topology(root)[0].is_configured:
            return None
        delay = root.one("amf").value("fence_delay") / 1000
        terms = f"token + consensus + fence_delay + an assumed {FENCE_TIME:g} s for the fence device"
        return Pause(ring + delay + FENCE_TIME + RESUME_TIME, f"{terms} + {resume}")
    return Pause(ring + RESUME_TIME, f"token + consensus + {resume}") if len(config.nodes) > 2 else None


def patroni_timeouts(pause: float) -> PatroniTimeouts:
    """Return timeouts with which a primary outlasts the pause. `ttl` is the least that Patroni accepts."""
    retry_timeout = max(RETRY_TIMEOUT_MIN, ceil(pause + RETRY_SPARE))
    return PatroniTimeouts(LOOP_WAIT + 2 * retry_timeout, LOOP_WAIT, retry_timeout)
