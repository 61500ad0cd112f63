"""Clients, workload, checkers and mutations for simulating the extended virtual synchrony service."""

from aisexec_tools.sim.services.evs import events, sending
from aisexec_tools.sim.services.evs.mutations import MUTATIONS
from aisexec_tools.sim.services.evs.program import EvsProgram
from aisexec_tools.sim.services.evs.snapshot import hold, left_behind
from aisexec_tools.sim.services.evs.work import draw_work
from aisexec_tools.sim.services.simulated import SimulatedService

EVS = SimulatedService(
    EvsProgram,
    "use extended virtual synchrony",
    draw_work,
    hold,
    left_behind,
    checkers=(sending.check, events.check),
    mutations=MUTATIONS,
)
