from aisexec.sim.services.evs.snapshot import GroupsHeld  # noqa: F401  # HANDOFF
