"""Estimate how long the key-value store pauses when a node is lost."""

from __future__ import annotations

from contextlib import suppress
from math import ceil
from typing import Final

from aisexec.config.failover_report import fence_awaits_lease, ring_loss, ring_terms
from aisexec.config.fence_keys import fence_topology
from aisexec.config.model import Effective
from aisexec.config.schema import Values
from aisexec.config.types.failover_time import QNETD_WAIT, failover_times
from aisexec.icmap import Value, u32
from aisexec.services.fencing.fence_topology import Level
from aisexec_ipc.state_keys import STORE_PAUSE_KEY
from aisexec_ipc.structure import NamedTuple

RESUME_TIME: Final = 1.0
"""Seconds allowed for a new ring to synchronise and to write its view to the disks."""
FENCE_TIME: Final = 5.0
"""Seconds that a fence device is assumed to take. The configuration has only an upper limit."""
VOTE_TIME: Final = 1.0
"""Seconds allowed for corosync-qnetd to move its vote."""


class Pause(NamedTuple):
    """The longest pause after the loss of one node, and the terms of that sum."""

    seconds: float
    terms: str
    of_leader: float
    """The pause on a surviving node that holds `kv.leader_key`, which does not wait for `fence_delay`."""


def longest_pause(root: Values, config: Effective) -> Pause | None:
    """Return the pause after the loss of one node, or None if the store waits for that node."""
    quorum, loss = config.quorum, ring_loss(config)._replace(awaits_lease=False)
    allowed, terms, saved = RESUME_TIME, ring_terms(loss), 0.0
    if quorum.device is not None:
        allowed += VOTE_TIME
        terms = f"the longer of {terms} and {QNETD_WAIT:g} x device timeout + {VOTE_TIME:g} s for the vote"
    if quorum.proof_needed_by:
        if not fence_topology(root)[0].is_configured:
            return None
        if fence_awaits_lease(config):
            loss, terms = loss._replace(fence_delay=0.0, fence_awaits_lease=True), "the lease"
        if quorum.two_node and len(config.nodes) == 2:
            delay = root.one("amf").value("fence_delay") / 1000
            loss = loss._replace(fence_delay=delay)
            saved = delay if root.one("kv").value("leader_key") else 0.0
            terms += " + fence_delay"
        if timeouts := _earlier_levels(root):
            allowed += timeouts
            terms += f" + {timeouts:g} s for the timeouts of earlier fence levels"
        allowed += FENCE_TIME
        terms += f" + an assumed {FENCE_TIME:g} s for the fence device"
    elif quorum.device is None and len(config.nodes) <= 2:
        return None
    seconds = failover_times(loss).released + allowed
    return Pause(seconds, f"{terms} + {RESUME_TIME:g} s to resume", seconds - saved)


def _earlier_levels(root: Values) -> float:
    """Return the most seconds that dead devices use up before a node's last fence level is tried."""
    topology, targets = fence_topology(root)
    longest = 0.0
    for target in targets:
        with suppress(ValueError):  # the check of the fence devices reports invalid levels
            earlier = topology.levels(target)[:-1]
            longest = max(longest, sum(map(_timeout_of, earlier)))
    return longest


def _timeout_of(level: Level) -> float:
    # After a reset has timed out, the device is also asked to switch the node off.
    runs = 2 if level[0].tries_reset(is_alone=len(level) == 1) else 1
    return runs * sum(device.timeout for device in level)


def pause_key(root: Values, config: Effective) -> dict[str, Value]:
    """Return the cmap key from which clients learn the pause. It is 0 unless the pause has a bound."""
    pause = longest_pause(root, config) if config.quorum.provider else None
    return {STORE_PAUSE_KEY: u32(0 if pause is None else min(ceil(1000 * pause.seconds), 2**32 - 1))}
