"""The simulated AMF client, which injects faults, issues commands and can act as a component."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import ClassVar, Final

from aisexec.config.types.cluster import Recovery
from aisexec.services.failover.amf.names import resource_name
from aisexec.services.failover.amf.table.attributes import SCORE_PREFIX
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import amf
from aisexec_ipc.layouts.amf import (
    AmfNotice,
    AmfRequest,
    AttributeOperation,
    Callbacks,
    HaState,
    Invoked,
    Operation,
    Scope,
)
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.sa import pack_name
from aisexec_tools.sim.cluster.history import Incarnation
from aisexec_tools.sim.cluster.programs import SimulatedPrograms
from aisexec_tools.sim.guard.bystanders import DISTURBANCES
from aisexec_tools.sim.guard.machine import MANNERS, OPERATIONS
from aisexec_tools.sim.guard.processes import KILLED
from aisexec_tools.sim.programs.caller import Caller
from aisexec_tools.sim.programs.program import Pending, Recorder, pack
from aisexec_tools.sim.services.amf.blocking_calls import BLOCKS, LOCKS, BlockingCalls
from aisexec_tools.sim.services.amf.cluster import (
    DISK_STEPS,
    EDITED,
    HEALTHCHECK,
    MEMBERS,
    NODE_CHECK,
    STEPS,
    USED,
    VIRTUAL_IP,
    WITH_UNIT,
)
from aisexec_tools.sim.services.amf.copies import BY_HAND, COPY_ENDED
from aisexec_tools.sim.services.amf.foreign_mounts import MOUNTED, UNMOUNTED
from aisexec_tools.sim.services.amf.supervised import UNSTOPPABLE

SLOW: Final = 0.15
"""Seconds that a slow callback takes. A single slow callback does not make a healthcheck time out."""


SCORES: Final = 100

IS_OFF: Final = "is off"
"""Marks a `gone` command whose operator has checked that the node is off."""


class AmfProgram(Caller):
    """A client of AMF. SERVICE in its verbs is a service of aisexec_tools.sim.services.amf.cluster."""

    service: ClassVar[str] = amf.SERVICE_NAME
    verbs: ClassVar[Mapping[str, str]] = {
        "kill": "NODE PID SERVICE: kill the service's processes on this node",
        "kill_first": "NODE PID SERVICE: kill the process that the service's other processes depend on",
        "fail": "NODE PID SERVICE TIME: for TIME, its processes exit here as soon as they start",
        "ill": "NODE PID SERVICE TIME: for TIME, its checks fail here",
        "busy": "NODE PID SERVICE TIME: for TIME, a process that cannot be killed uses its file system here",
        "stuck": "NODE PID SERVICE TIME: for TIME, its processes cannot be stopped here",
        "unfit": "NODE PID SERVICE: pull the link of `one` here, or fail the node check of `six`",
        "fit": "NODE PID SERVICE: undo `unfit`",
        "slow": "NODE PID SERVICE TIME: for TIME, its agent needs its whole stop timeout when the lease ends",
        "wedged": "NODE PID SERVICE TIME: for TIME, its agent fails to stop here when the lease ends",
        "by_hand": "NODE PID TIME: after TIME, start the systemd unit of the service `unit` here by hand",
        "mount": "NODE PID TIME: after TIME, mount the disk of the service `files` here by hand",
        "register": "NODE PID: register as this node's component of group `members`",
        "unregister": "NODE PID: unregister that component",
        "report": "NODE PID: report an error of that component",
        "blame": "NODE PID SERVICE: report an error of the service's component here, asking for a failover",
        "clear": "NODE PID: clear the errors of the client's component",
        "silent": "NODE PID TIME: for TIME, answer no callbacks",
        "spoil": "NODE PID SERVICE CALLBACK HOW TIME: for TIME, its components crash, hang or are slow here"
        " in this callback: start, active, standby, quiesced, quiescing, remove, healthcheck or terminate",
        "block": "NODE PID SERVICE TIME: for TIME, its components write a checkpoint before each callback",
        "outlets": "NODE PID HOW TIME: for TIME, fence commands fail (fails) or falsely succeed (lies)",
        "guard": "NODE PID: kill the guard of this node",
        "new_guard": "NODE PID: have the guard of this node upgrade itself in place",
        "effect": "NODE PID SERVICE HOW OPERATION TIME: for TIME, an operation of the guard goes wrong here."
        f" HOW: {', '.join(MANNERS)}. OPERATION: {', '.join(OPERATIONS)}",
        "bystander": "NODE PID SERVICE HOW TIME: for TIME, something else uses or changes its mounts here:"
        f" {', '.join(DISTURBANCES)}; with `address`, the node has its address on another device",
        "restart": "NODE PID HOW: restart the daemon, after a kill or for an upgrade",
        "order": "NODE PID OPERATION ENTITY: run a command: lock, unlock, shutdown, si_swap, restart",
        "gone": "NODE PID MEMBER: declare MEMBER gone, if it is powered off",
        "watch": "NODE PID TIME: all services must be running again TIME after the last fault has healed",
    }

    def __init__(self, recorder: Recorder, incarnation: Incarnation, client: int, pid: int) -> None:
        super().__init__(recorder, incarnation, client, pid)
        node = f"node{incarnation[0]}"
        self._component = f"safComp=member,safSu={node},safSg={MEMBERS},safApp={MEMBERS}"
        self._silent = 0.0
        """The time until which the client ignores callbacks."""
        self._busy = 0.0
        """The time until which the client is occupied with an earlier callback."""
        self._hangs = self._dead = False
        self._calls_first = BlockingCalls(recorder, incarnation[0], pid)

    def begin(self, component: str) -> None:
        """Start acting for a component: register it, or set its score if an agent controls it."""
        self.component = self._component = component
        if component in self._programs.software.agents.started:
            self.want_score()
        else:
            self._do("start", self.want_register)

    def want_score(self) -> None:
        """Set the replica's promotion score. By default it differs after each start."""
        score = (31 * self.incarnation[0] + 17 * self.incarnation[1] + self.pid) % SCORES
        if (scorer := self._programs.software.agents.scorer) is not None:
            score = scorer()
        name, value = f"{SCORE_PREFIX}{resource_name(self._component)}".encode(), str(score).encode()
        layout, node = amf.AMF_ATTRIBUTE_REQUEST, pack_name(b"")
        size = layout.size + len(name) + len(value)
        fields = AmfRequest.ATTRIBUTE, size, AttributeOperation.WRITE, Scope.NODE, len(name), len(value), node
        self.call("score", pack(layout, *fields) + name + value, score, self._component)

    @property
    def _programs(self) -> SimulatedPrograms:
        return self.recorder.programs(self.incarnation[0])

    def _do(self, what: str, then: Callable[[], None]) -> None:
        """Handle a callback by calling `then`, unless an injected fault makes the client crash, hang or be
        slow.
        """
        programs, component, now = self._programs, self._component, self.recorder.now
        software = programs.software
        crashes = software.has_fault(f"crash {what}", component)
        locks = software.has_fault(LOCKS, component)
        if self._hangs or software.has_fault(f"hang {what}", component) or (crashes and not self.component):
            self._hangs = True
            self.record_event("hangs", component)
        elif crashes:
            software.end(component, KILLED)
        elif locks or self._calls_first.is_blocked or software.has_fault(BLOCKS, component):
            self._calls_first.call_then(lambda: None if self._hangs or self._dead else then(), locks=locks)
        elif now >= self._busy and not software.has_fault(f"slow {what}", component):
            then()
        else:
            self._busy = max(now, self._busy) + SLOW * software.has_fault(f"slow {what}", component)
            if what == "healthcheck" and self._busy > now + SLOW:
                self.record_event("hangs", component)
            programs.later(self._busy - now, lambda: None if self._hangs or self._dead else then())

    def ended(self, how: str) -> None:
        """Stop handling callbacks, because the client has exited."""
        super().ended(how)
        self._dead = True

    def _about(self, what: str, request: AmfRequest) -> None:
        layout, name = amf.AMF_COMPONENT_REQUEST, pack_name(self._component.encode())
        callbacks = sum(Callbacks) - Callbacks.READINESS_SET
        self.call(what, pack(layout, request, layout.size, callbacks, name, pack_name(b"")))

    def want_register(self) -> None:
        """Register the component and start its healthcheck."""
        self._about("register", AmfRequest.REGISTER)
        if _service(self._component) == "four":
            return
        layout, name = amf.AMF_HEALTHCHECK_REQUEST, pack_name(self._component.encode())
        key = amf.AmfKey(HEALTHCHECK.key.encode(), len(HEALTHCHECK.key))
        request = pack(layout, AmfRequest.HEALTHCHECK_START, layout.size, Invoked.BY_AMF, 2, 1, key, name)
        self.call("healthcheck", request)

    def want_unregister(self) -> None:
        self._about("unregister", AmfRequest.UNREGISTER)

    def want_report(self) -> None:
        """Report an error of the component, which bars it from assignments until the error is cleared."""
        self._report(self._component, Recovery.COMPONENT_RESTART)

    def want_blame(self, service: str) -> None:
        """Report an error of an SA-aware service's component on this node, recommending a failover."""
        self._report(self._component.replace(MEMBERS, service), Recovery.COMPONENT_FAILOVER)

    def _report(self, component: str, recovery: Recovery) -> None:
        layout, name = amf.AMF_ERROR_REQUEST, pack_name(component.encode())
        self.call("report", pack(layout, AmfRequest.ERROR_REPORT, layout.size, 0, recovery, name))

    def want_clear(self) -> None:
        self._about("clear", AmfRequest.ERROR_CLEAR)

    def want_silent(self, time: str) -> None:
        self._silent = self.recorder.now + float(time)

    def event(self, event: bytes) -> None:
        """Record a callback and answer it, unless an injected fault prevents that."""
        kind, role = AmfNotice(RESPONSE_HEADER.unpack(event).id), ""
        if kind is AmfNotice.CSI_SET:
            role = HaState(amf.AMF_CSI_NOTICE.unpack(event).role).name.lower()
        elif kind is AmfNotice.CSI_REMOVE:
            role = "remove"
        if role:
            self.record_event("role", role, self._component)
        if self.recorder.now < self._silent:
            self.record_event("hangs", self._component)
            return
        invocation = amf.AMF_COMPONENT_NOTICE.unpack(event).invocation
        self._do(role or kind.name.lower(), lambda: self._reply(role or kind.name.lower(), invocation))

    def answered(self, pending: Pending, error: int, answer: bytes) -> None:
        """Record that a successful registration or unregistration resets the component's role."""
        super().answered(pending, error, answer)
        if pending.what in ("register", "unregister") and error == CsError.OK:
            self.record_event("role", "", self._component)

    def _reply(self, what: str, invocation: int) -> None:
        layout = amf.AMF_RESPONSE_REQUEST
        if what in ("standby", "quiesced", "remove"):
            self.record_event("stopped", self._component)
        self.call("answer", pack(layout, AmfRequest.RESPONSE, layout.size, invocation, CsError.OK))
        if what == "quiescing":
            self.record_event("stopped", self._component)
            request = pack(layout, AmfRequest.QUIESCING_COMPLETE, layout.size, invocation, CsError.OK)
            self.call("complete", request)
        elif what == "terminate":
            self._programs.later(SLOW / 10, lambda: self._programs.software.end(self._component, 0))

    def want_spoil(self, service: str, callback: str, how: str, time: str) -> None:
        self._programs.inject(f"{how} {callback}", service, float(time))

    def want_block(self, service: str, time: str) -> None:
        self._programs.inject(BLOCKS, service, float(time))

    def want_outlets(self, how: str, time: str) -> None:
        self._programs.software.break_fence_devices(how, float(time))

    def want_guard(self) -> None:
        self._programs.kill_guard()

    def want_new_guard(self) -> None:
        self._programs.upgrade_guard()

    def want_effect(self, service: str, how: str, operation: str, time: str) -> None:
        self._programs.inject(f"{how} {operation}", service, float(time))
        self._programs.components.record(UNSTOPPABLE, service)

    def want_bystander(self, service: str, how: str, time: str) -> None:
        self._programs.disturb(service, how, float(time))
        self._programs.components.record(UNSTOPPABLE, service)

    def want_restart(self, how: str) -> None:
        self._programs.restart(how)

    def want_order(self, operation: str, entity: str, *remarks: str) -> None:
        """Issue an administrative command. `remarks` are only recorded with the call."""
        layout, names = amf.AMF_ENTITY_REQUEST, (pack_name(entity.encode()), pack_name(b""))
        number = Operation[operation.upper()]
        request = pack(layout, AmfRequest.ADMIN, layout.size, number, *names)
        self.call("order", request, operation, entity, *remarks)

    def want_gone(self, member: str) -> None:
        """Declare a node gone, but only if it is really powered off."""
        if self.recorder.programs(int(member)).is_off:
            self.want_order("gone", f"node{member}", IS_OFF)

    def ready(self, pending: Pending) -> Pending | None:
        """Drop a `gone` that is no longer true, because its node has booted while the client was waiting."""
        about = pending.about.about
        if pending.what == "order" and IS_OFF in about:
            return pending if self.recorder.programs(int(about[1].removeprefix("node"))).is_off else None
        return pending

    def want_kill(self, service: str) -> None:
        self.recorder.programs(self.incarnation[0]).kill(service)

    def want_kill_first(self, service: str) -> None:
        step = next(step for step in STEPS[service] if step in ("program", "user"))
        self.recorder.programs(self.incarnation[0]).kill(service, step)

    def want_fail(self, service: str, time: str) -> None:
        self.recorder.programs(self.incarnation[0]).inject("fail", service, float(time))

    def want_by_hand(self, time: str) -> None:
        """Start a copy that is slow to stop, unless the unit is running already."""
        programs = self._programs

        def start() -> None:
            if programs.kernel.systemd.unit(WITH_UNIT).state not in ("inactive", "failed"):
                return
            if (main := programs.kernel.systemd.start_at_boot(WITH_UNIT).main) is not None:
                main.stop_time = SLOW
                main.on_exit.append(lambda status: programs.components.record(COPY_ENDED, WITH_UNIT))
                programs.components.record(BY_HAND, WITH_UNIT)

        programs.later(float(time), start)

    def want_mount(self, time: str) -> None:
        """Mount the exclusive disk on its own directory, unless this node has it already."""
        programs = self._programs
        mounts = programs.kernel.mounts
        device, directory, *_ = DISK_STEPS["mount"].mount

        def mount() -> None:
            if mounts.disk_number(device) not in mounts.systems:
                mounts.mount(device, directory).on_unmounted = lambda: programs.components.record(UNMOUNTED)
                programs.components.record(MOUNTED)

        programs.later(float(time), mount)

    def want_unfit(self, service: str) -> None:
        self._set_fitness(service, is_fit=False)

    def want_fit(self, service: str) -> None:
        self._set_fitness(service, is_fit=True)

    def _set_fitness(self, service: str, *, is_fit: bool) -> None:
        if service == USED:
            self._programs.kernel.set_carrier(VIRTUAL_IP, is_up=is_fit)
        elif service == EDITED[0]:
            failing = self._programs.software.failing_checks
            (failing.discard if is_fit else failing.add)(NODE_CHECK.name)
        else:
            return
        self._programs.components.record("fit" if is_fit else "unfit", service)

    def want_ill(self, service: str, time: str) -> None:
        self.recorder.programs(self.incarnation[0]).inject("ill", service, float(time))

    def want_busy(self, service: str, time: str) -> None:
        self.recorder.programs(self.incarnation[0]).inject("busy", service, float(time))
        self._programs.components.record(UNSTOPPABLE, service)

    def want_stuck(self, service: str, time: str) -> None:
        self.recorder.programs(self.incarnation[0]).inject("stuck", service, float(time))
        self._programs.components.record(UNSTOPPABLE, service)

    def want_slow(self, service: str, time: str) -> None:
        self._programs.inject("slow", service, float(time))

    def want_wedged(self, service: str, time: str) -> None:
        self._programs.inject("wedged", service, float(time))

    def want_watch(self, time: str) -> None:
        """Do nothing. The step only extends the run by `time` seconds."""


def _service(component: str) -> str:
    return component.rpartition("=")[2]
