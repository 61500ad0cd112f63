"""The lock service in simulated clusters."""

from aisexec.sim.services.lck import exclusion, holders, jobs_once, keeps, numbers, orphans, progress
from aisexec.sim.services.lck.holdings import REFERENCES, hold, left_behind
from aisexec.sim.services.lck.mutations import MUTATIONS
from aisexec.sim.services.lck.program import LckProgram
from aisexec.sim.services.lck.scenes import draw_scenes
from aisexec.sim.services.lck.work import draw_work
from aisexec.sim.services.simulated import SimulatedService

LCK = SimulatedService(
    LckProgram,
    "lock each other out",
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
    draw_scenes=draw_scenes,
)
