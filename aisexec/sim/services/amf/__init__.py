"""Application failover in simulated clusters."""

from aisexec.sim.services.amf import (
    agreement,
    fenced,
    in_order,
    kept,
    maintained,
    one_active,
    promoted,
    repaired,
    roles,
)
from aisexec.sim.services.amf.cluster import configure
from aisexec.sim.services.amf.holdings import hold
from aisexec.sim.services.amf.mutations import MUTATIONS
from aisexec.sim.services.amf.program import AmfProgram
from aisexec.sim.services.amf.scenes import draw_scenes
from aisexec.sim.services.amf.work import draw_work
from aisexec.sim.services.simulated import SimulatedService

AMF = SimulatedService(
    AmfProgram,
    "do harm to services that run on one node",
    draw_work,
    hold,
    checkers=(
        one_active.check,
        in_order.check,
        roles.check,
        agreement.check,
        fenced.check,
        kept.check,
        maintained.check,
        repaired.check,
        promoted.check,
    ),
    mutations=MUTATIONS,
    configure=configure,
    keys=fenced.keys,
    draw_scenes=draw_scenes,
)
