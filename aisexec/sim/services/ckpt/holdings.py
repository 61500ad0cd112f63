"""The former names of aisexec.sim.services.ckpt.snapshot."""  # HANDOFF: delete this file

from aisexec.sim.services.ckpt import snapshot

CheckpointHeld = snapshot.CheckpointSnapshot  # HANDOFF
CheckpointsHeld = snapshot.ServiceSnapshot  # HANDOFF
SectionHeld = snapshot.SectionSnapshot  # HANDOFF
