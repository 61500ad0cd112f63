"""The former name of `snapshot`."""

from aisexec.sim.services.msg.snapshot import QueueHeld, QueuesHeld  # noqa: F401  # HANDOFF
