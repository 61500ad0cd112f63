"""The AMF workload of the simulator, with its checkers and planted faults."""

from aisexec_tools.sim.services.amf import (
    agreement,
    alerted,
    changed,
    commands,
    copies,
    current,
    explained,
    fenced,
    fittest,
    in_order,
    invariants,
    kept,
    left_alone,
    maintained,
    moved,
    one_action,
    one_active,
    one_mount,
    placed,
    predicted,
    promoted,
    repaired,
    restarted,
    roles,
    supervised,
    truthful,
    unfenced,
)
from aisexec_tools.sim.services.amf.cluster import configure
from aisexec_tools.sim.services.amf.mutations import MUTATIONS
from aisexec_tools.sim.services.amf.program import AmfProgram
from aisexec_tools.sim.services.amf.scenarios import draw_scenarios
from aisexec_tools.sim.services.amf.snapshot import hold, sample
from aisexec_tools.sim.services.amf.work import draw_work
from aisexec_tools.sim.services.simulated import SimulatedService

AMF = SimulatedService(
    AmfProgram,
    "inject faults into AMF services",
    draw_work,
    hold,
    checkers=(
        one_active.check,
        one_mount.check,
        in_order.check,
        changed.check,
        roles.check,
        agreement.check,
        fenced.check,
        unfenced.check,
        kept.check,
        supervised.check,
        moved.check,
        maintained.check,
        left_alone.check,
        commands.check,
        repaired.check,
        promoted.check,
        one_action.check,
        current.check,
        fittest.check,
        placed.check,
        alerted.check,
        truthful.check,
        predicted.check,
        explained.check,
        copies.check,
        restarted.check,
        invariants.check,
    ),
    mutations=MUTATIONS,
    configure=configure,
    keys=fenced.keys,
    draw_scenarios=draw_scenarios,
    sample=sample,
)
