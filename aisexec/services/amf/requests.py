"""What components ask of the executive: amf.md's table of errors, function by function."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import NamedTuple

from aisexec.services.amf.healthchecks import Healthcheck
from aisexec.services.amf.local import LocalUnits, Place
from aisexec.services.amf.messages import Function
from aisexec.services.amf.model import Check, Kind, Recovery
from aisexec.services.amf.names import said
from aisexec.services.amf.participants import Participant
from aisexec.services.amf.recovery import ending, kind_of_end
from aisexec.services.amf.surroundings import Answered
from aisexec.services.amf.tracking import Tracking
from aisexec.services.base import Client, Context
from aisexec.services.programs import Ended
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

PID_MAX = 2**31 - 1
"""What pid_t can hold."""
PM_ERRORS = sum(PmError)
ANSWERS = (CsError.OK, CsError.FAILED_OPERATION)
NEEDED = Callbacks.TERMINATE | Callbacks.CSI_SET | Callbacks.CSI_REMOVE


class Watched(NamedTuple):
    """A process whose end is a failure."""

    place: Place
    pid: int
    errors: int
    recovery: Recovery
    failed: Callable[[Watched, Ended], None]

    def event(self, event: Ended) -> None:
        """It has ended."""
        self.failed(self, event)


class Requests:
    """Of one node's programs."""

    def __init__(
        self, context: Context, local: LocalUnits, tracking: Tracking, order: Callable[..., None]
    ) -> None:
        """order: an operation of all nodes, see messages.pack_op."""
        self._context = context
        self._local = local
        self._tracking = tracking
        self._order = order
        self._healthchecks: dict[tuple[str, str], Healthcheck] = {}
        self._watched: dict[int, Watched] = {}
        self.healthchecks_late = 0
        local.participants.ended = self._end_healthchecks

    def handlers(self) -> Mapping[AmfRequest, Callable[[Client, bytes], None]]:
        """By the request's id."""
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

    def disconnected(self, client: Client) -> None:
        """A program has gone, and with it what it did."""
        participants = self._local.participants
        for name in participants.of(client.id):
            self._leave(name, "has ended without a word")
        owed = [number for number, owner in participants.invocations.items() if owner == client.id]
        for number in owed:
            del participants.invocations[number]
        self._tracking.disconnected(client)

    def _answer(self, client: Client, request: AmfRequest, error: CsError) -> None:
        self._context.respond(client.id, pack_response(request, error))

    def _place(self, name: SaName) -> Place | None:
        return self._local.places.get(said(name))

    # Registration.

    def _register(self, client: Client, message: bytes) -> None:
        request = AMF_COMPONENT_REQUEST.unpack(message)
        place = self._place(request.component)
        error = self._check_registration(place, request.callbacks)
        proxy = said(request.proxy)
        if error is CsError.OK and proxy and place is not None:
            error = self._check_proxy(client, place, proxy)
        self._answer(client, AmfRequest.REGISTER, error)
        if error is CsError.OK and place is not None:
            name, callbacks = place.component.name, Callbacks(request.callbacks)
            self._local.participants.registered[name] = Participant(client, callbacks, proxy)
            self._local.runners[place.unit.number].registered(place.component)
            if request.callbacks & Callbacks.READINESS_SET:
                self._begin_checks_of_a(place)

    def _check_proxy(self, client: Client, place: Place, proxy: str) -> CsError:
        """A program speaks for others, by any of its handles."""
        if place.component.kind is not Kind.EXTERNAL:
            return CsError.NOT_SUPPORTED
        speaker = self._local.participants.registered.get(proxy)
        right = speaker is not None and speaker.client.pid == client.pid and not speaker.proxy
        return CsError.OK if right else CsError.BAD_OPERATION

    def _begin_checks_of_a(self, place: Place) -> None:
        """A.01.01 has no call to start them; who is neither active nor standby may sleep."""
        duties = self._local.runners[place.unit.number].duties
        for check in place.component.healthchecks:
            running = self._begin_check(place, check, Invoked.BY_AMF, Recovery.NO_RECOMMENDATION)
            running.is_due = lambda: duties.serves(place.component.name)

    def _check_registration(self, place: Place | None, callbacks: int) -> CsError:
        if place is None or not place.component.aware:
            return CsError.INVALID_PARAM
        unit, component = place
        runner = self._local.runners.get(unit.number)
        if runner is None:  # it belongs to another node
            return CsError.BAD_OPERATION
        if component.name in self._local.participants.registered:
            return CsError.EXIST
        needed = Callbacks.CSI_SET if callbacks & Callbacks.READINESS_SET else NEEDED
        if needed & ~callbacks:
            return CsError.INIT
        if component.kind is Kind.EXTERNAL:
            at = self._local.table.units[unit.number].at.get(unit.components.index(component))
            return CsError.OK if at in (None, self._context.nodeid) else CsError.EXIST
        return CsError.OK if component.name in runner.up else CsError.BAD_OPERATION

    def _unregister(self, client: Client, message: bytes) -> None:
        place = self._place(AMF_COMPONENT_REQUEST.unpack(message).component)
        registered = self._local.participants.registered
        participant = registered.get(place.component.name) if place is not None else None
        error = CsError.OK
        if participant is None:
            error = CsError.NOT_EXIST
        elif participant.client.id != client.id or self._speaks_for_others(place):
            error = CsError.BAD_OPERATION
        self._answer(client, AmfRequest.UNREGISTER, error)
        if error is CsError.OK and place is not None:
            self._leave(place.component.name, "has unregistered")

    def _speaks_for_others(self, place: Place | None) -> bool:
        return place is not None and bool(self._local.participants.behind(place.component.name))

    def _end_healthchecks(self, name: str) -> None:
        for key in [key for key in self._healthchecks if key[0] == name]:
            self._healthchecks.pop(key).end()

    def _leave(self, name: str, why: str) -> None:
        self._local.participants.registered.pop(name, None)
        self._end_healthchecks(name)
        place = self._local.places.get(name)
        if place is not None and place.unit.number in self._local.runners:
            self._local.runners[place.unit.number].unregistered(place.component, why)
            self._local.changed()
        else:
            self._local.has_left(name, why)

    # Answers to what they were asked.

    def _response(self, client: Client, message: bytes) -> None:
        request, participants = AMF_RESPONSE_REQUEST.unpack(message), self._local.participants
        known = participants.invocations.get(request.invocation) == client.id
        right = known and request.error in ANSWERS
        self._answer(client, AmfRequest.RESPONSE, CsError.OK if right else CsError.INVALID_PARAM)
        if right:
            del participants.invocations[request.invocation]
            self._local.event(Answered(request.invocation, request.error))

    def _quiescing_complete(self, client: Client, message: bytes) -> None:
        request, finishing = AMF_RESPONSE_REQUEST.unpack(message), self._local.participants.finishing
        right = request.invocation in finishing and request.error in ANSWERS
        error = CsError.OK if right else CsError.INVALID_PARAM
        self._answer(client, AmfRequest.QUIESCING_COMPLETE, error)
        if right:
            self._local.event(Answered(finishing.pop(request.invocation), request.error))

    # Healthchecks.

    def _healthcheck_start(self, client: Client, message: bytes) -> None:
        request = AMF_HEALTHCHECK_REQUEST.unpack(message)
        place, key = self._place(request.component), _key(request.key)
        check = _check(place, key)
        error = CsError.OK
        if place is None or check is None:
            error = CsError.NOT_EXIST
        elif request.invoked not in tuple(Invoked) or request.recovery not in tuple(Recovery):
            error = CsError.INVALID_PARAM
        elif (place.component.name, key) in self._healthchecks:
            error = CsError.EXIST
        self._answer(client, AmfRequest.HEALTHCHECK_START, error)
        if error is CsError.OK and place is not None and check is not None:
            self._begin_check(place, check, Invoked(request.invoked), Recovery(request.recovery))

    def _begin_check(
        self, place: Place, check: Check, invoked: Invoked, recovery: Recovery
    ) -> Healthcheck:
        name = place.component.name

        def blame(why: str, recovery: Recovery) -> None:
            self._healthchecks.pop((name, check.key), None)
            self.healthchecks_late += 1
            self._local.blame(place, why, recovery)

        running = Healthcheck(place.component, check, invoked, recovery, self._local, blame)
        self._healthchecks[name, check.key] = running
        running.begin()
        return running

    def _running(self, request: AmfHealthcheckRequest) -> Healthcheck | None:
        place = self._place(request.component)
        if place is None:
            return None
        return self._healthchecks.get((place.component.name, _key(request.key)))

    def _healthcheck_confirm(self, client: Client, message: bytes) -> None:
        request = AMF_HEALTHCHECK_REQUEST.unpack(message)
        running = self._running(request)
        error = CsError.OK
        if running is None:
            error = CsError.NOT_EXIST
        elif running.invoked is not Invoked.BY_COMPONENT or request.result not in ANSWERS:
            error = CsError.INVALID_PARAM
        self._answer(client, AmfRequest.HEALTHCHECK_CONFIRM, error)
        if running is not None and error is CsError.OK:
            running.confirm(request.result)

    def _healthcheck_stop(self, client: Client, message: bytes) -> None:
        running = self._running(AMF_HEALTHCHECK_REQUEST.unpack(message))
        if running is not None:
            running.end()
            del self._healthchecks[running.component.name, running.check.key]
        self._answer(client, AmfRequest.HEALTHCHECK_STOP, CsError.OK if running else CsError.NOT_EXIST)

    # Processes.

    def _pm_start(self, client: Client, message: bytes) -> None:
        request = AMF_PM_REQUEST.unpack(message)
        place, error = self._place(request.component), CsError.OK
        wrong = request.errors & ~PM_ERRORS or request.recovery not in tuple(Recovery)
        if not request.pid or request.depth < -1 or not request.errors or wrong:
            error = CsError.INVALID_PARAM
        elif place is None or place.unit.number not in self._local.runners or request.pid > PID_MAX:
            error = CsError.NOT_EXIST
        self._answer(client, AmfRequest.PM_START, error)
        if error is CsError.OK and place is not None:
            recovery = Recovery(request.recovery)
            watched = Watched(place, request.pid, request.errors, recovery, self._process_ended)
            number = self._local.ask(watched)
            self._watched[number] = watched
            self._local.programs.watch(number, place.component.name, request.pid, request.depth)

    def _process_ended(self, watched: Watched, event: Ended) -> None:
        watched = self._watched.pop(event.number, watched)
        if kind_of_end(event.status) & watched.errors:
            self._local.blame(watched.place, f"{watched.pid} {ending(event)}", watched.recovery)

    def _pm_stop(self, client: Client, message: bytes) -> None:
        request = AMF_PM_REQUEST.unpack(message)
        place = self._place(request.component)
        found = [
            number
            for number, watched in self._watched.items()
            if watched.place == place
            and (request.qualifier == PmStop.ALL_PROCESSES or watched.pid == request.pid)
        ]
        error = CsError.OK if found else CsError.NOT_EXIST
        if request.qualifier not in tuple(PmStop) or not request.errors or request.errors & ~PM_ERRORS:
            error, found = CsError.INVALID_PARAM, []
        for number in found:
            self._unwatch(number, request.errors)
        self._answer(client, AmfRequest.PM_STOP, error)

    def _unwatch(self, number: int, errors: int) -> None:
        """It may end in one of these ways."""
        watched = self._watched[number]
        if left := watched.errors & ~errors:
            self._watched[number] = watched._replace(errors=left)
            return
        del self._watched[number]
        self._local.forget(number)
        self._local.programs.unwatch(number)

    # States.

    def _ha_state_get(self, client: Client, message: bytes) -> None:
        request = AMF_STATE_REQUEST.unpack(message)
        place, role = self._place(request.component), HaState.NONE
        if place is not None and place.unit.number in self._local.runners:
            csi = said(request.csi)
            role = self._local.runners[place.unit.number].duties.role(place.component.name, csi)
        self._tell_state(client, AmfRequest.HA_STATE_GET, role)

    def _readiness_get(self, client: Client, message: bytes) -> None:
        place = self._place(AMF_COMPONENT_REQUEST.unpack(message).component)
        state = 0
        if place is not None:
            serves = self._local.table.in_service(place.unit)
            state = Readiness.IN_SERVICE if serves else Readiness.OUT_OF_SERVICE
        self._tell_state(client, AmfRequest.READINESS_GET, state)

    def _tell_state(self, client: Client, request: AmfRequest, state: int) -> None:
        error = CsError.OK if state else CsError.NOT_EXIST
        answer = AmfStateResponse(request, AMF_STATE_RESPONSE.size, error, state)
        self._context.respond(client.id, AMF_STATE_RESPONSE.pack(answer))

    # Errors.

    def _error_report(self, client: Client, message: bytes) -> None:
        request = AMF_ERROR_REQUEST.unpack(message)
        place, error = self._place(request.component), CsError.OK
        if place is None:
            error = CsError.NOT_EXIST
        elif request.recovery not in tuple(Recovery):
            error = CsError.INVALID_PARAM
        self._answer(client, AmfRequest.ERROR_REPORT, error)
        if error is not CsError.OK or place is None:
            return
        runner = self._local.runners.get(place.unit.number)
        if runner is not None and runner.proxied.has(*place):  # only this node knows that it can be restarted
            self._local.blame(place, ": an error was reported", request.recovery)
        else:
            self._order_error(place, request.recovery, "an error was reported")

    def _error_clear(self, client: Client, message: bytes) -> None:
        place = self._place(AMF_COMPONENT_REQUEST.unpack(message).component)
        error = CsError.OK
        if place is None:
            error = CsError.NOT_EXIST
        elif not self._local.table.units[place.unit.number].fault:
            error = CsError.INVALID_PARAM
        self._answer(client, AmfRequest.ERROR_CLEAR, error)
        if error is CsError.OK and place is not None:
            self._order_error(place, 0, "")

    def _order_error(self, place: Place, recovery: int, text: str) -> None:
        index = place.unit.components.index(place.component)
        self._order(Function.ERROR, unit=place.unit.number, instance=index, detail=recovery, text=text)


def _key(key: AmfKey) -> str:
    return key.key[: key.length].decode("utf-8", "surrogateescape")


def _check(place: Place | None, key: str) -> Check | None:
    checks = place.component.healthchecks if place is not None else ()
    return next((check for check in checks if check.key == key), None)
