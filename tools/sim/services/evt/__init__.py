"""The event service in simulated clusters."""

from aisexec_tools.sim.services.evt import delivery, retention, subscribers
from aisexec_tools.sim.services.evt.mutations import MUTATIONS
from aisexec_tools.sim.services.evt.program import EvtProgram
from aisexec_tools.sim.services.evt.snapshot import REFERENCES, hold, left_behind
from aisexec_tools.sim.services.evt.work import draw_work
from aisexec_tools.sim.services.simulated import SimulatedService

EVT = SimulatedService(
    EvtProgram,
    "publish events and subscribe to them",
    draw_work,
    hold,
    left_behind,
    REFERENCES,
    checkers=(delivery.check, subscribers.check, retention.check),
    mutations=MUTATIONS,
)
