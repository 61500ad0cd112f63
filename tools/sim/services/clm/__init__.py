"""Clients, workload, checkers and mutations for simulating the cluster membership service."""

from aisexec_tools.sim.services.clm import tracking, views
from aisexec_tools.sim.services.clm.mutations import MUTATIONS
from aisexec_tools.sim.services.clm.program import ClmProgram
from aisexec_tools.sim.services.clm.snapshot import hold
from aisexec_tools.sim.services.clm.work import draw_work
from aisexec_tools.sim.services.simulated import SimulatedService

CLM = SimulatedService(
    ClmProgram,
    "follow the membership",
    draw_work,
    hold,
    checkers=(views.check, tracking.check),
    mutations=MUTATIONS,
)
