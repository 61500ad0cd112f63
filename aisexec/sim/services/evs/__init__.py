"""Clients, workload, checkers and mutations for simulating the extended virtual synchrony service."""

from aisexec.sim.services.evs import events, sending
from aisexec.sim.services.evs.mutations import MUTATIONS
from aisexec.sim.services.evs.program import EvsProgram
from aisexec.sim.services.evs.snapshot import hold, left_behind
from aisexec.sim.services.evs.work import draw_work
from aisexec.sim.services.simulated import SimulatedService

EVS = SimulatedService(
    EvsProgram,
    "use extended virtual synchrony",
    draw_work,
    hold,
    left_behind,
    checkers=(sending.check, events.check),
    mutations=MUTATIONS,
)
