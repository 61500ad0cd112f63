from aisexec.sim.services.lck.snapshot import LocksHeld, ResourceHeld  # noqa: F401  # HANDOFF
