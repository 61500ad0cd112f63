"""HANDOFF: the old name of model.py."""

from aisexec.sim.rehearsal.model import ClusterModel

Subject = ClusterModel  # HANDOFF
