"""Somebody who does harm to services, and may be a component of one."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import ClassVar, Final

from aisexec.services.amf.agents import resource_name
from aisexec.services.amf.attributes import SCORE
from aisexec.services.amf.model import Recovery
from aisexec.sim.cluster.history import Life
from aisexec.sim.cluster.programs import KILLED, SimulatedPrograms
from aisexec.sim.programs.caller import Caller
from aisexec.sim.programs.program import Pending, Recorder, pack
from aisexec.sim.services.amf.cluster import HEALTHCHECK, MEMBERS, STEPS
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import amf
from aisexec_ipc.layouts.amf import AmfNotice, AmfRequest, Callbacks, HaState, Invoked, Keep, Operation, Scope
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.sa import pack_name

SLOW: Final = 0.15
"""Seconds that a program takes which is slow: with one thing it still answers its healthcheck in time."""


SCORES: Final = 100


class AmfProgram(Caller):
    """SERVICE: one of aisexec.sim.services.amf.cluster.  It hears its roles."""

    service: ClassVar[str] = amf.SERVICE_NAME
    verbs: ClassVar[Mapping[str, str]] = {
        "kill": "NODE PID SERVICE: the service's program dies on this node",
        "kill_first": "NODE PID SERVICE: the program dies that others of the service need",
        "fail": "NODE PID SERVICE TIME: for so long its programs end here as soon as they are started",
        "ill": "NODE PID SERVICE TIME: for so long its checks fail here",
        "busy": "NODE PID SERVICE TIME: for so long somebody uses its disk here",
        "stuck": "NODE PID SERVICE TIME: for so long its programs cannot be ended here",
        "register": "NODE PID: as the component that its node has in group `members`",
        "unregister": "NODE PID",
        "report": "NODE PID: an error of this component",
        "blame": "NODE PID SERVICE: an error of its component here, for which another node is to take over",
        "clear": "NODE PID: its errors",
        "silent": "NODE PID TIME: for so long it answers nothing",
        "spoil": "NODE PID SERVICE CALLBACK HOW TIME: for so long its programs crash, hang or are slow here"
        " when they are told this: start, active, standby, quiesced, quiescing, remove, healthcheck or"
        " terminate",
        "outlets": "NODE PID HOW TIME: for so long commands that switch nodes off have fails, or lies",
        "guard": "NODE PID: the guard of this node is killed",
        "restart": "NODE PID HOW: its executive is started anew, after a kill or an upgrade",
        "order": "NODE PID OPERATION ENTITY: an operator wants it: lock, unlock, shutdown, si_swap, restart",
        "gone": "NODE PID MEMBER: an operator says that this node is off, if it is",
        "watch": "NODE PID TIME: so long after all is healed everything has to run again",
    }

    def __init__(self, recorder: Recorder, life: Life, client: int, pid: int) -> None:
        super().__init__(recorder, life, client, pid)
        node = f"node{life[0]}"
        self._component = f"safComp=member,safSu={node},safSg={MEMBERS},safApp={MEMBERS}"
        self._silent = 0.0
        """Until when."""
        self._busy = 0.0
        """Until when it does what it was told before."""
        self._hangs = self._dead = False

    def begin(self, component: str) -> None:
        """It registers, sooner or later."""
        self.component = self._component = component
        if self._programs.by_agent(component):
            self.want_score()
        else:
            self._do("start", self.want_register)

    def want_score(self) -> None:
        """It says how well it could be promoted: another number after each start."""
        score = (31 * self.life[0] + 17 * self.life[1] + self.pid) % SCORES
        name, value = f"{SCORE}{resource_name(self._component)}".encode(), str(score).encode()
        layout, node = amf.AMF_ATTRIBUTE_REQUEST, pack_name(b"")
        size = layout.size + len(name) + len(value)
        fields = AmfRequest.ATTRIBUTE, size, Keep.WRITE, Scope.NODE, len(name), len(value), node
        self.call("score", pack(layout, *fields) + name + value, score, self._component)

    @property
    def _programs(self) -> SimulatedPrograms:
        return self.recorder.programs(self.life[0])

    def _do(self, what: str, then: Callable[[], None]) -> None:
        """As the plan has it, it crashes, hangs or takes its time."""
        programs, component, now = self._programs, self._component, self.recorder.now
        crashes = programs.has(f"crash {what}", component)
        if self._hangs or programs.has(f"hang {what}", component) or (crashes and not self.component):
            self._hangs = True
            self.heard("hangs", component)
        elif crashes:
            programs.end(component, KILLED)
        elif now >= self._busy and not programs.has(f"slow {what}", component):
            then()
        else:
            self._busy = max(now, self._busy) + SLOW * programs.has(f"slow {what}", component)
            if what == "healthcheck" and self._busy > now + SLOW:
                self.heard("hangs", component)
            programs.later(self._busy - now, lambda: None if self._hangs or self._dead else then())

    def ended(self, how: str) -> None:
        """It does nothing any more."""
        super().ended(how)
        self._dead = True

    def _about(self, what: str, request: AmfRequest) -> None:
        layout, name = amf.AMF_COMPONENT_REQUEST, pack_name(self._component.encode())
        callbacks = sum(Callbacks) - Callbacks.READINESS_SET
        self.call(what, pack(layout, request, layout.size, callbacks, name, pack_name(b"")))

    def want_register(self) -> None:
        """It gets work from then on, and is asked whether it is well."""
        self._about("register", AmfRequest.REGISTER)
        if _service(self._component) == "four":
            return
        layout, name = amf.AMF_HEALTHCHECK_REQUEST, pack_name(self._component.encode())
        key = amf.AmfKey(HEALTHCHECK.key.encode(), len(HEALTHCHECK.key))
        request = pack(layout, AmfRequest.HEALTHCHECK_START, layout.size, Invoked.BY_AMF, 2, 1, key, name)
        self.call("healthcheck", request)

    def want_unregister(self) -> None:
        """It gets no more."""
        self._about("unregister", AmfRequest.UNREGISTER)

    def want_report(self) -> None:
        """It gets none until that is cleared."""
        self._report(self._component, Recovery.COMPONENT_RESTART)

    def want_blame(self, service: str) -> None:
        """Of one whose programs take part."""
        self._report(self._component.replace(MEMBERS, service), Recovery.COMPONENT_FAILOVER)

    def _report(self, component: str, recovery: Recovery) -> None:
        layout, name = amf.AMF_ERROR_REQUEST, pack_name(component.encode())
        self.call("report", pack(layout, AmfRequest.ERROR_REPORT, layout.size, 0, recovery, name))

    def want_clear(self) -> None:
        """All of its errors."""
        self._about("clear", AmfRequest.ERROR_CLEAR)

    def want_silent(self, time: str) -> None:
        """From now on."""
        self._silent = self.recorder.now + float(time)

    def event(self, event: bytes) -> None:
        """It answers everything, unless it is spoilt."""
        kind, role = AmfNotice(RESPONSE_HEADER.unpack(event).id), ""
        if kind is AmfNotice.CSI_SET:
            role = HaState(amf.AMF_CSI_NOTICE.unpack(event).role).name.lower()
        elif kind is AmfNotice.CSI_REMOVE:
            role = "remove"
        if role:
            self.heard("role", role, self._component)
        if self.recorder.now < self._silent:
            self.heard("hangs", self._component)
            return
        invocation = amf.AMF_COMPONENT_NOTICE.unpack(event).invocation
        self._do(role or kind.name.lower(), lambda: self._reply(role or kind.name.lower(), invocation))

    def answered(self, pending: Pending, error: int, answer: bytes) -> None:
        """Who registers anew begins anew."""
        super().answered(pending, error, answer)
        if pending.what in ("register", "unregister") and error == CsError.OK:
            self.heard("role", "", self._component)

    def _reply(self, what: str, invocation: int) -> None:
        layout = amf.AMF_RESPONSE_REQUEST
        if what in ("standby", "quiesced", "remove"):
            self.heard("stopped", self._component)
        self.call("answer", pack(layout, AmfRequest.RESPONSE, layout.size, invocation, CsError.OK))
        if what == "quiescing":
            self.heard("stopped", self._component)
            request = pack(layout, AmfRequest.QUIESCING_COMPLETE, layout.size, invocation, CsError.OK)
            self.call("complete", request)
        elif what == "terminate":
            self._programs.later(SLOW / 10, lambda: self._programs.end(self._component, 0))

    def want_spoil(self, service: str, callback: str, how: str, time: str) -> None:
        """From now on."""
        self._programs.trouble(f"{how} {callback}", service, float(time))

    def want_outlets(self, how: str, time: str) -> None:
        """From now on."""
        self._programs.spoil_outlets(how, float(time))

    def want_guard(self) -> None:
        """Now."""
        self._programs.kill_guard()

    def want_restart(self, how: str) -> None:
        """Now."""
        self._programs.restart(how)

    def want_order(self, operation: str, entity: str) -> None:
        """All nodes hear of it."""
        layout, names = amf.AMF_ENTITY_REQUEST, (pack_name(entity.encode()), pack_name(b""))
        number = Operation[operation.upper()]
        self.call("order", pack(layout, AmfRequest.ADMIN, layout.size, number, *names), operation, entity)

    def want_gone(self, member: str) -> None:
        """He looks at its lights."""
        if self.recorder.programs(int(member)).is_off:
            self.want_order("gone", f"node{member}")

    def want_kill(self, service: str) -> None:
        """Now."""
        self.recorder.programs(self.life[0]).kill(service)

    def want_kill_first(self, service: str) -> None:
        """Now."""
        step = next(step for step in STEPS[service] if step in ("program", "user"))
        self.recorder.programs(self.life[0]).kill(service, step)

    def want_fail(self, service: str, time: str) -> None:
        """From now on."""
        self.recorder.programs(self.life[0]).trouble("fail", service, float(time))

    def want_ill(self, service: str, time: str) -> None:
        """From now on."""
        self.recorder.programs(self.life[0]).trouble("ill", service, float(time))

    def want_busy(self, service: str, time: str) -> None:
        """From now on."""
        self.recorder.programs(self.life[0]).trouble("busy", service, float(time))

    def want_stuck(self, service: str, time: str) -> None:
        """From now on."""
        self.recorder.programs(self.life[0]).trouble("stuck", service, float(time))

    def want_watch(self, time: str) -> None:
        """The run goes on for so long."""


def _service(component: str) -> str:
    return component.rpartition("=")[2]
