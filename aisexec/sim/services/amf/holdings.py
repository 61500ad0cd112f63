from aisexec.sim.services.amf.snapshot import AmfSnapshot

AmfHeld = AmfSnapshot  # HANDOFF
