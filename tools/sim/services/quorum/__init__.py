"""Clients and workload for simulating the quorum service."""

from aisexec_tools.sim.services.quorum.program import QuorumProgram
from aisexec_tools.sim.services.quorum.work import draw_work
from aisexec_tools.sim.services.simulated import SimulatedService

QUORUM = SimulatedService(QuorumProgram, "follow quorum", draw_work)
