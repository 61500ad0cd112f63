"""The former name of `snapshot`."""

from aisexec.sim.services.evt.snapshot import ChannelHeld, EventsHeld  # noqa: F401  # HANDOFF
