"""The SA Forum AMF calls that components make. docs/reference/errors.md lists their error codes."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from functools import partial

from aisexec.config.types.cluster import Check, Kind, Recovery
from aisexec.services.base.programs import Ended, describe_exit
from aisexec.services.base.service import Client, Context
from aisexec.services.failover.amf.api.healthchecks import Healthcheck
from aisexec.services.failover.amf.api.tracking import Tracking
from aisexec.services.failover.amf.drivers.dispatcher import Answered
from aisexec.services.failover.amf.drivers.registry import Registration
from aisexec.services.failover.amf.messages import AmfMessage, ErrorCleared, ErrorReported
from aisexec.services.failover.amf.names import decode_name
from aisexec.services.failover.amf.runner.local_units import LocalUnits, Located
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import (
    AMF_COMPONENT_REQUEST,
    AMF_ERROR_REQUEST,
    AMF_HEALTHCHECK_REQUEST,
    AMF_PM_REQUEST,
    AMF_RESPONSE_REQUEST,
    AMF_STATE_REQUEST,
    AMF_STATE_RESPONSE,
    AmfHealthcheckRequest,
    AmfKey,
    AmfRequest,
    AmfStateResponse,
    Callbacks,
    HaState,
    Invoked,
    PmError,
    PmStop,
    Readiness,
)
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.sa import SaName
from aisexec_ipc.structure import NamedTuple

PID_MAX = 2**31 - 1
"""The largest value of pid_t."""
PM_ERRORS = sum(PmError)
ANSWERS = (CsError.OK, CsError.FAILED_OPERATION)
REQUIRED_CALLBACKS = Callbacks.TERMINATE | Callbacks.CSI_SET | Callbacks.CSI_REMOVE


class MonitoredProcess(NamedTuple):
    """A process under passive monitoring (saAmfPmStart), whose exit is a failure of its component."""

    located: Located
    pid: int
    errors: int
    recovery: Recovery


class Requests:
    """Serves the AMF calls of this node's clients."""

    def __init__(self, context: Context, local: LocalUnits, tracking: Tracking) -> None:
        self._context = context
        self._local = local
        self._tracking = tracking
        self._registry = local.host.registry
        self._dispatcher = local.host.dispatcher
        self._healthchecks: dict[tuple[str, str], Healthcheck] = {}
        self._monitored: dict[int, MonitoredProcess] = {}
        self.healthchecks_late = 0
        self._registry.on_proxied_stopped = self._stop_healthchecks

    def handlers(self) -> Mapping[AmfRequest, Callable[[Client, bytes], None]]:
        """Return the handlers by request id."""
        return {
            AmfRequest.REGISTER: self._register,
            AmfRequest.UNREGISTER: self._unregister,
            AmfRequest.PM_START: self._pm_start,
            AmfRequest.PM_STOP: self._pm_stop,
            AmfRequest.HEALTHCHECK_START: self._healthcheck_start,
            AmfRequest.HEALTHCHECK_CONFIRM: self._healthcheck_confirm,
            AmfRequest.HEALTHCHECK_STOP: self._healthcheck_stop,
            AmfRequest.HA_STATE_GET: self._ha_state_get,
            AmfRequest.READINESS_GET: self._readiness_get,
            AmfRequest.QUIESCING_COMPLETE: self._quiescing_complete,
            AmfRequest.RESPONSE: self._response,
            AmfRequest.ERROR_REPORT: self._error_report,
            AmfRequest.ERROR_CLEAR: self._error_clear,
            **self._tracking.handlers(),
        }

    def is_component(self, client: Client) -> bool:
        """Return True if a client has registered a component."""
        return bool(self._registry.registered_by(client.id))

    def is_tracking(self, client: Client) -> bool:
        """Return True if a client tracks a protection group."""
        return self._tracking.has_tracks(client)

    def stop_tracking(self, client: Client) -> None:
        """Drop a client's subscriptions."""
        self._tracking.on_disconnected(client)

    def on_disconnected(self, client: Client) -> None:
        """Unregister a disconnected client's components, and drop its callbacks and tracking."""
        for name in self._registry.registered_by(client.id):
            located = self._local.components.get(name)
            if located is not None and located.unit.number in self._local.runners:
                self._local.runners[located.unit.number].on_disconnected(located.component)
            self._drop_registration(name, "disconnected without unregistering")
        pending = [number for number, owner in self._registry.invocations.items() if owner == client.id]
        for number in pending:
            del self._registry.invocations[number]
        self._tracking.on_disconnected(client)

    def _respond(self, client: Client, request: AmfRequest, error: CsError) -> None:
        self._context.respond(client.id, pack_response(request, error))

    def _locate(self, name: SaName) -> Located | None:
        return self._local.components.get(decode_name(name))

    # Registration.

    def _register(self, client: Client, message: bytes) -> None:
        request = AMF_COMPONENT_REQUEST.unpack(message)
        located = self._locate(request.component)
        error = self._check_registration(located, request.callbacks)
        proxy = decode_name(request.proxy)
        if error is CsError.OK and proxy and located is not None:
            error = self._check_proxy(client, located, proxy)
        self._respond(client, AmfRequest.REGISTER, error)
        if error is CsError.OK and located is not None:
            name = located.component.name
            callbacks = Callbacks(request.callbacks)
            self._registry.registered[name] = Registration(client, callbacks, proxy)
            self._local.runners[located.unit.number].on_registered(located.component)
            if request.callbacks & Callbacks.READINESS_SET:
                self._start_legacy_healthchecks(located)

    def _check_proxy(self, client: Client, located: Located, proxy: str) -> CsError:
        """Check that the same process has registered the proxy, and that the proxy is not itself proxied."""
        if located.component.kind is not Kind.EXTERNAL:
            return CsError.NOT_SUPPORTED
        found = self._registry.registered.get(proxy)
        is_valid = found is not None and found.client.pid == client.pid and not found.proxy
        return CsError.OK if is_valid else CsError.BAD_OPERATION

    def _start_legacy_healthchecks(self, located: Located) -> None:
        """Start all configured healthchecks for a client of the old A.01.01 API, which has no call for that.

        The client must answer them only while it is active or standby. In other states it is allowed to
        sleep.
        """
        csis = self._local.runners[located.unit.number].unit.csis
        for check in located.component.healthchecks:
            running = self._start_healthcheck(located, check, Invoked.BY_AMF, Recovery.NO_RECOMMENDATION)
            running.is_due = lambda: csis.is_active_or_standby(located.component.name)

    def _check_registration(self, located: Located | None, callbacks: int) -> CsError:
        if located is None or not located.component.aware:
            return CsError.INVALID_PARAM
        unit, component = located
        runner = self._local.runners.get(unit.number)
        if runner is None:  # the component belongs to another node
            return CsError.BAD_OPERATION
        if component.name in self._registry.registered:
            return CsError.EXIST
        needed = Callbacks.CSI_SET if callbacks & Callbacks.READINESS_SET else REQUIRED_CALLBACKS
        if needed & ~callbacks:
            return CsError.INIT
        if component.kind is Kind.EXTERNAL:
            at = self._local.host.table.units[unit.number].registered_on.get(unit.components.index(component))
            return CsError.OK if at in (None, self._context.nodeid) else CsError.EXIST
        return CsError.OK if component.name in runner.unit.running else CsError.BAD_OPERATION

    def _unregister(self, client: Client, message: bytes) -> None:
        located = self._locate(AMF_COMPONENT_REQUEST.unpack(message).component)
        registered = self._registry.registered
        registration = registered.get(located.component.name) if located is not None else None
        error = CsError.OK
        if registration is None:
            error = CsError.NOT_EXIST
        elif registration.client.id != client.id or self._is_proxy(located):
            error = CsError.BAD_OPERATION
        self._respond(client, AmfRequest.UNREGISTER, error)
        if error is CsError.OK and located is not None:
            self._drop_registration(located.component.name, "has unregistered")

    def _is_proxy(self, located: Located | None) -> bool:
        return located is not None and bool(self._registry.proxied_by(located.component.name))

    def _stop_healthchecks(self, name: str) -> None:
        for key in [key for key in self._healthchecks if key[0] == name]:
            self._healthchecks.pop(key).stop()

    def _drop_registration(self, name: str, reason: str) -> None:
        self._registry.registered.pop(name, None)
        self._stop_healthchecks(name)
        self._local.on_unregistered(name, reason)

    # Responses to callbacks.

    def _response(self, client: Client, message: bytes) -> None:
        request = AMF_RESPONSE_REQUEST.unpack(message)
        known = self._registry.invocations.get(request.invocation) == client.id
        is_valid = known and request.error in ANSWERS
        self._respond(client, AmfRequest.RESPONSE, CsError.OK if is_valid else CsError.INVALID_PARAM)
        if is_valid:
            del self._registry.invocations[request.invocation]
            self._dispatcher.dispatch(Answered(request.invocation, request.error))

    def _quiescing_complete(self, client: Client, message: bytes) -> None:
        request = AMF_RESPONSE_REQUEST.unpack(message)
        quiescing = self._registry.quiescing
        is_valid = request.invocation in quiescing and request.error in ANSWERS
        error = CsError.OK if is_valid else CsError.INVALID_PARAM
        self._respond(client, AmfRequest.QUIESCING_COMPLETE, error)
        if is_valid:
            self._dispatcher.dispatch(Answered(quiescing.pop(request.invocation), request.error))

    # Healthchecks.

    def _healthcheck_start(self, client: Client, message: bytes) -> None:
        request = AMF_HEALTHCHECK_REQUEST.unpack(message)
        located = self._locate(request.component)
        key = _key(request.key)
        check = _check(located, key)
        error = CsError.OK
        if located is None or check is None:
            error = CsError.NOT_EXIST
        elif request.invoked not in tuple(Invoked) or request.recovery not in tuple(Recovery):
            error = CsError.INVALID_PARAM
        elif (located.component.name, key) in self._healthchecks:
            error = CsError.EXIST
        self._respond(client, AmfRequest.HEALTHCHECK_START, error)
        if error is CsError.OK and located is not None and check is not None:
            self._start_healthcheck(located, check, Invoked(request.invoked), Recovery(request.recovery))

    def _start_healthcheck(
        self, located: Located, check: Check, invoked: Invoked, recovery: Recovery
    ) -> Healthcheck:
        name = located.component.name

        def on_failed(reason: str, recovery: Recovery) -> None:
            self._healthchecks.pop((name, check.key), None)
            self.healthchecks_late += 1
            self._local.on_fault(located, reason, recovery)

        running = Healthcheck(located.component, check, invoked, recovery, self._local.host, on_failed)
        self._healthchecks[name, check.key] = running
        running.start()
        return running

    def _running(self, request: AmfHealthcheckRequest) -> Healthcheck | None:
        located = self._locate(request.component)
        if located is None:
            return None
        return self._healthchecks.get((located.component.name, _key(request.key)))

    def _healthcheck_confirm(self, client: Client, message: bytes) -> None:
        request = AMF_HEALTHCHECK_REQUEST.unpack(message)
        running = self._running(request)
        error = CsError.OK
        if running is None:
            error = CsError.NOT_EXIST
        elif running.invoked is not Invoked.BY_COMPONENT or request.result not in ANSWERS:
            error = CsError.INVALID_PARAM
        self._respond(client, AmfRequest.HEALTHCHECK_CONFIRM, error)
        if running is not None and error is CsError.OK:
            running.confirm(request.result)

    def _healthcheck_stop(self, client: Client, message: bytes) -> None:
        running = self._running(AMF_HEALTHCHECK_REQUEST.unpack(message))
        if running is not None:
            running.stop()
            del self._healthchecks[running.component.name, running.check.key]
        self._respond(client, AmfRequest.HEALTHCHECK_STOP, CsError.OK if running else CsError.NOT_EXIST)

    # Passive monitoring.

    def _pm_start(self, client: Client, message: bytes) -> None:
        request = AMF_PM_REQUEST.unpack(message)
        located = self._locate(request.component)
        error = CsError.OK
        wrong = request.errors & ~PM_ERRORS or request.recovery not in tuple(Recovery)
        if not request.pid or request.depth < -1 or not request.errors or wrong:
            error = CsError.INVALID_PARAM
        elif located is None or located.unit.number not in self._local.runners or request.pid > PID_MAX:
            error = CsError.NOT_EXIST
        self._respond(client, AmfRequest.PM_START, error)
        if error is CsError.OK and located is not None:
            recovery = Recovery(request.recovery)
            process = MonitoredProcess(located, request.pid, request.errors, recovery)
            number = self._dispatcher.register(partial(self._on_process_exit, process))
            self._monitored[number] = process
            self._local.host.programs.watch(number, located.component.name, request.pid, request.depth)

    def _on_process_exit(self, process: MonitoredProcess, event: Ended) -> None:
        process = self._monitored.pop(event.number, process)
        if _exit_kind(event.status) & process.errors:
            self._local.on_fault(process.located, f"{process.pid} {describe_exit(event)}", process.recovery)

    def _pm_stop(self, client: Client, message: bytes) -> None:
        request = AMF_PM_REQUEST.unpack(message)
        located = self._locate(request.component)
        found = [
            number
            for number, process in self._monitored.items()
            if process.located == located
            and (request.qualifier == PmStop.ALL_PROCESSES or process.pid == request.pid)
        ]
        error = CsError.OK if found else CsError.NOT_EXIST
        if request.qualifier not in tuple(PmStop) or not request.errors or request.errors & ~PM_ERRORS:
            error = CsError.INVALID_PARAM
            found = []
        for number in found:
            self._unwatch(number, request.errors)
        self._respond(client, AmfRequest.PM_STOP, error)

    def _unwatch(self, number: int, errors: int) -> None:
        """Stop treating the kinds of exit in `errors` as failures. Stop monitoring if no kind remains."""
        process = self._monitored[number]
        if left := process.errors & ~errors:
            self._monitored[number] = process._replace(errors=left)
            return
        del self._monitored[number]
        self._dispatcher.cancel(number)
        self._local.host.programs.unwatch(number)

    # States.

    def _ha_state_get(self, client: Client, message: bytes) -> None:
        request = AMF_STATE_REQUEST.unpack(message)
        located = self._locate(request.component)
        role = HaState.NONE
        if located is not None and located.unit.number in self._local.runners:
            csi = decode_name(request.csi)
            role = self._local.runners[located.unit.number].unit.csis.role(located.component.name, csi)
        self._respond_state(client, AmfRequest.HA_STATE_GET, role)

    def _readiness_get(self, client: Client, message: bytes) -> None:
        located = self._locate(AMF_COMPONENT_REQUEST.unpack(message).component)
        state = 0
        if located is not None:
            serves = self._local.host.table.is_in_service(located.unit)
            state = Readiness.IN_SERVICE if serves else Readiness.OUT_OF_SERVICE
        self._respond_state(client, AmfRequest.READINESS_GET, state)

    def _respond_state(self, client: Client, request: AmfRequest, state: int) -> None:
        error = CsError.OK if state else CsError.NOT_EXIST
        answer = AmfStateResponse(request, AMF_STATE_RESPONSE.size, error, state)
        self._context.respond(client.id, AMF_STATE_RESPONSE.pack(answer))

    # Errors.

    def _error_report(self, client: Client, message: bytes) -> None:
        request = AMF_ERROR_REQUEST.unpack(message)
        located = self._locate(request.component)
        error = CsError.OK
        if located is None:
            error = CsError.NOT_EXIST
        elif request.recovery not in tuple(Recovery):
            error = CsError.INVALID_PARAM
        self._respond(client, AmfRequest.ERROR_REPORT, error)
        if error is not CsError.OK or located is None:
            return
        runner = self._local.runners.get(located.unit.number)
        # An external component is one that AMF does not start itself. On `ErrorReported`, all nodes would
        # mark its unit as failed. If a proxy on this node can restart the component, which the other nodes
        # cannot know, handle the error locally instead.
        if runner is not None and runner.unit.proxied.controls(located.component):
            self._local.on_fault(located, ": an error was reported", request.recovery)
        else:
            report = partial(ErrorReported, recovery=request.recovery, reason="an error was reported")
            self._post(located.component.name, report)

    def _error_clear(self, client: Client, message: bytes) -> None:
        located = self._locate(AMF_COMPONENT_REQUEST.unpack(message).component)
        error = CsError.OK
        if located is None:
            error = CsError.NOT_EXIST
        elif not self._local.host.table.units[located.unit.number].fault:
            error = CsError.INVALID_PARAM
        self._respond(client, AmfRequest.ERROR_CLEAR, error)
        if error is CsError.OK and located is not None:
            self._post(located.component.name, ErrorCleared)

    def _post(self, name: str, build: Callable[[int, int], AmfMessage]) -> None:
        """Send a message about a component. `build` gets its unit and index, which a reload may change."""

        def current() -> AmfMessage | None:
            located = self._local.components.get(name)
            if located is None:
                return None
            return build(located.unit.number, located.unit.components.index(located.component))

        self._local.reports.post((self, name), current)


def _exit_kind(status: int) -> PmError:
    if status < 0:
        return PmError.ABNORMAL_END
    return PmError.NON_ZERO_EXIT if status else PmError.ZERO_EXIT


def _key(key: AmfKey) -> str:
    return key.key[: key.length].decode("utf-8", "surrogateescape")


def _check(located: Located | None, key: str) -> Check | None:
    checks = located.component.healthchecks if located is not None else ()
    return next((check for check in checks if check.key == key), None)
