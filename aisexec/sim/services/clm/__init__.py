"""Clients, workload, checkers and mutations for simulating the cluster membership service."""

from aisexec.sim.services.clm import tracking, views
from aisexec.sim.services.clm.mutations import MUTATIONS
from aisexec.sim.services.clm.program import ClmProgram
from aisexec.sim.services.clm.snapshot import hold
from aisexec.sim.services.clm.work import draw_work
from aisexec.sim.services.simulated import SimulatedService

CLM = SimulatedService(
    ClmProgram,
    "follow the membership",
    draw_work,
    hold,
    checkers=(views.check, tracking.check),
    mutations=MUTATIONS,
)
