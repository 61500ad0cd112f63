"""Clients, workload, checkers and mutations for simulating the lock service."""

from aisexec_tools.sim.checkers.standing import lacks_required_fence
from aisexec_tools.sim.services.lck import exclusion, holders, jobs_once, keeps, numbers, orphans, progress
from aisexec_tools.sim.services.lck.mutations import MUTATIONS
from aisexec_tools.sim.services.lck.program import LckProgram
from aisexec_tools.sim.services.lck.scenarios import draw_scenarios
from aisexec_tools.sim.services.lck.snapshot import REFERENCES, hold, left_behind
from aisexec_tools.sim.services.lck.work import draw_work
from aisexec_tools.sim.services.simulated import SimulatedService

LCK = SimulatedService(
    LckProgram,
    "compete for locks",
    draw_work,
    hold,
    left_behind,
    REFERENCES,
    checkers=(
        exclusion.check,
        keeps.check,
        numbers.check,
        holders.check,
        orphans.check,
        jobs_once.check,
        progress.check,
    ),
    mutations=MUTATIONS,
    draw_scenarios=draw_scenarios,
    keeps_for_absent_node=lambda history: lacks_required_fence(history, history.alive),
)
