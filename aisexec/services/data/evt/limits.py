"""Limits of the event service: constants, and the settings in section evt of corosync.conf.

Settings apply to the local clients only. Replicated state must not depend on them, so its limits are
constants.
"""

from __future__ import annotations

from typing import Final

from aisexec.icmap import Icmap
from aisexec_ipc.structure import NamedTuple

EVT_CHANNELS_MAX: Final = 65_536
"""Maximum number of channels in the cluster. The setting evt.channels limits what clients may create."""

EVT_RETAINED_EVENTS_MAX: Final = 262_144
"""Maximum number of retained events in the cluster. Further events are delivered but not retained."""

EVT_RETAINED_BYTES_MAX: Final = 1024 * 1024 * 1024
"""Maximum bytes of retained events in the cluster. Further events are delivered but not retained."""

EVT_TOMBSTONES_MAX: Final = 16_384
"""Number of tombstones kept for cleared and expired events, so that a merge does not bring them back."""

EVT_CHANNEL_TOMBSTONES_MAX: Final = 256
"""Number of tombstones kept for deleted channels, so that a merge does not bring them back."""

EVT_PART_BYTES: Final = 32 * 1024
"""Target size in bytes of a STATE or RETAINED message. The last entry may exceed it."""

EVT_UNFETCHED_TIME_MAX: Final = 65.0
"""The seconds that events may wait without a fetch before their queue is cut back to its own limits.

The manual promises a minute. The rest is for a program that sleeps for a minute between its fetches.
"""


class EvtLimits(NamedTuple):
    """The configurable limits. Each field is named after its key in section evt."""

    channels: int = 4096
    """Local clients cannot create a channel when the cluster has this many."""
    opens: int = 1024
    """Maximum number of channels that one connection may have open."""
    retained_events: int = 16_384
    """Local clients cannot publish a retained event when the cluster retains this many."""
    retained_bytes: int = 64 * 1024 * 1024
    """Local clients cannot publish a retained event that would take the store above this size."""
    queue_events: int = 16_384
    """Events that one connection may always queue. Further ones are its excess: see `excess`."""
    queue_bytes: int = 16 * 1024 * 1024
    """The same limit in bytes of events."""
    clients_bytes: int = 256 * 1024 * 1024
    """Maximum bytes of queued events and subscriptions for all connections together."""


def read_limits(map: Icmap) -> EvtLimits:
    """Return the limits in force, from the cmap keys evt.*."""
    return EvtLimits(*(map.number(f"evt.{name}", value) for name, value in EvtLimits()._asdict().items()))
