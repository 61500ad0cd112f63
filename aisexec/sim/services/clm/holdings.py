from aisexec.sim.services.clm.snapshot import ViewHeld  # noqa: F401  # HANDOFF
