"""The checkpoint service in simulated clusters."""

from aisexec_tools.sim.services.ckpt import (
    agreement,
    atomicity,
    discards,
    durability,
    failover,
    following,
    handles,
    merging,
    once,
    power,
    quorum,
    retention,
)
from aisexec_tools.sim.services.ckpt.mutations import MUTATIONS
from aisexec_tools.sim.services.ckpt.program import CkptProgram
from aisexec_tools.sim.services.ckpt.snapshot import REFERENCES, hold, left_behind
from aisexec_tools.sim.services.ckpt.work import draw_work
from aisexec_tools.sim.services.simulated import SimulatedService

CKPT = SimulatedService(
    CkptProgram,
    "use checkpoints",
    draw_work,
    hold,
    left_behind,
    REFERENCES,
    lambda history: power.is_unavailable_at_end(history) or handles.waits_in_the_end(history),
    checkers=(
        agreement.check,
        durability.check,
        failover.check,
        merging.check,
        power.check,
        handles.check,
        following.check,
        once.check,
        discards.check,
        quorum.check,
        retention.check,
        atomicity.check,
    ),
    mutations=MUTATIONS,
    keys=failover.guarantee,
)
