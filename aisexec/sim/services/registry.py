"""The registry of services that simulated clusters exercise. Add a new service here."""

from __future__ import annotations

from aisexec.services import registry
from aisexec.services.base.messages import EXEC_HEADER
from aisexec.sim.programs.cpg import CpgProgram
from aisexec.sim.programs.device import QuorumDevice
from aisexec.sim.programs.program import Program
from aisexec.sim.services.amf import AMF
from aisexec.sim.services.ckpt import CKPT
from aisexec.sim.services.clm import CLM
from aisexec.sim.services.evs import EVS
from aisexec.sim.services.evt import EVT
from aisexec.sim.services.kv import KV
from aisexec.sim.services.lck import LCK
from aisexec.sim.services.msg import MSG
from aisexec.sim.services.quorum import QUORUM
from aisexec.sim.services.simulated import SimulatedService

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
