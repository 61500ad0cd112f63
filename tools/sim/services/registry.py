"""The registry of services that simulated clusters exercise. Add a new service here."""

from __future__ import annotations

from aisexec.services import registry
from aisexec.services.base.messages import EXEC_HEADER
from aisexec_tools.sim.programs.cpg import CpgProgram
from aisexec_tools.sim.programs.device import QuorumDevice
from aisexec_tools.sim.programs.program import Program
from aisexec_tools.sim.services.amf import AMF
from aisexec_tools.sim.services.ckpt import CKPT
from aisexec_tools.sim.services.clm import CLM
from aisexec_tools.sim.services.evs import EVS
from aisexec_tools.sim.services.evt import EVT
from aisexec_tools.sim.services.kv import KV
from aisexec_tools.sim.services.lck import LCK
from aisexec_tools.sim.services.msg import MSG
from aisexec_tools.sim.services.quorum import QUORUM
from aisexec_tools.sim.services.simulated import SimulatedService

SERVICES: dict[str, SimulatedService] = {
    service.name: service for service in (EVS, CLM, CKPT, EVT, QUORUM, LCK, AMF, MSG, KV)
}
"""The simulated services by name. Their order affects the plan that a seed produces."""

PROGRAMS: dict[str, type[Program]] = {
    CpgProgram.service: CpgProgram,
    QuorumDevice.service: QuorumDevice,
    **{name: service.program for name, service in SERVICES.items()},
}
"""The simulated client class for each service name."""

_BY_ID = {kind.id: PROGRAMS[kind.socket] for kind in registry.SERVICES if kind.socket in PROGRAMS}


def multicast_of(head: bytes, request: bytes) -> tuple[bytes, bool]:
    """Return the multicast that a header and a client request combine into, and whether it is safe."""
    return _BY_ID[EXEC_HEADER.unpack(head).id >> 16].multicast_of(head, request)
