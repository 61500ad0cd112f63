"""Predicts how long a failover takes. `what-if`, `--explain`, the import and the manual all ask here.

Nothing is decided here. The simulator's checker "failover time" compares the result with what the nodes do.
"""

from __future__ import annotations

from typing import Final

from aisexec.config.types.lease_length import lease_length, takeover_time
from aisexec.totem.ticks import drop_time, tick_of
from aisexec_ipc.structure import NamedTuple

QNETD_WAIT: Final = 1.2
"""corosync-qnetd waits for a silent node for this multiple of the quorum device's timeout.

The device sends a heartbeat after 0.8 timeouts, and the server gives it up after 1.5 heartbeats.
"""

FENCE_DELAY_MS: Final = 5000
"""The default of `amf.fence_delay`."""

BOOT_TIME_MS: Final = 300_000
"""The default of `amf.boot_time`."""

RESET_FACTOR: Final = 2
"""A takeover waits this many watchdog timeouts, because keepalives take time and some devices fire late."""

MESSAGE_TIME: Final = 0.3
"""Seconds allowed on a local network for the messages that form a ring, move a vote and assign a service."""


class Loss(NamedTuple):
    """All that decides how long a failover from a lost node takes. Times are in seconds."""

    token: float
    consensus: float
    hold: float = 0.0
    survivors: int = 1
    """The number of members that remain."""
    device_timeout: float = 0.0
    """The timeout of the quorum device, or 0 without one."""
    needs_device: bool = False
    """True if the survivors are a majority only with the device's vote."""
    fence_delay: float | None = None
    """How long the survivors wait before they fence the node, or None if the failover needs no fence."""
    awaits_lease: bool = True
    """False if a fence powers the node off, and without a quorum provider."""
    lease: float | None = None
    """The lease that the nodes have agreed on, by default the one that these timeouts call for."""
    stop_time: float = 0.0
    """The stop timeouts that the service has to wait for."""
    reset_time: float = 0.0
    """The time by which the node's watchdog has reset it. Unless it is 0, it replaces `stop_time`."""
    early_token: float = 0.0
    """The shorter token timeout to which all members have agreed, or 0."""
    fence_awaits_lease: bool = False
    """True if the lost node may return within a separate lease, and is not fenced before."""


class FailoverTimes(NamedTuple):
    """The stages of a failover, in seconds. All but `at_most` count from the last token of the old ring."""

    detected: float
    ring_formed: float
    quorate: float
    """When the new ring may act, for which it needs the quorum device's answer."""
    released: float
    """When the service may start. The time that a fence device itself takes comes on top."""
    at_most: float
    """The longest time from the failure itself to the start of the service, again without a fence device's.
    """


def failover_times(loss: Loss) -> FailoverTimes:
    """Return the stages of a failover after one node of a settled cluster has stopped responding."""
    detected, ring_formed, hold = loss.token, loss.token + loss.consensus, loss.hold
    if loss.early_token:
        detected, ring_formed = loss.early_token, drop_time(loss.early_token)
        hold = min(hold, tick_of(loss.early_token))
    released = quorate = max(ring_formed, QNETD_WAIT * loss.device_timeout)
    lease = lease_length(loss.token, loss.consensus) if loss.lease is None else loss.lease
    # Rule RELEASE: the lost node may have renewed its lease until the device voted for the new ring.
    begin = quorate if loss.needs_device else 0.0
    if loss.fence_delay is not None:
        released = max(released, begin + lease if loss.fence_awaits_lease else 0.0) + loss.fence_delay
    if loss.awaits_lease:
        released = max(released, begin + takeover_time(lease) + (loss.reset_time or loss.stop_time))
    # One survivor of an idle ring may hold the token through the failure, and then pass it to another.
    last_token = hold if loss.survivors > 1 else 0.0
    return FailoverTimes(detected, ring_formed, quorate, released, last_token + released + MESSAGE_TIME)
