"""Components that their proxy starts and ends when it is asked to (SA Forum AMF, proxied components).

Those whose proxy has no callbacks for that count while they are registered, as all that others start.
"""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.amf.duties import Duties
from aisexec.services.amf.model import Component, Unit
from aisexec.services.amf.starting import Steps
from aisexec.services.amf.surroundings import Answered, Surroundings
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.amf import AmfNotice, Callbacks

ASKED = Callbacks.PROXIED_INSTANTIATE | Callbacks.PROXIED_CLEANUP


class Proxied:
    """Those of one unit; see aisexec.services.amf.starting for what its steps return."""

    def __init__(
        self,
        node: Surroundings,
        duties: Duties,
        expect: Callable[[Component], int],
        fault_of: Callable[[Component], str],
    ) -> None:
        """expect: a number for what the component's proxy is asked next."""
        self._node = node
        self._duties = duties
        self._expect = expect
        self._fault_of = fault_of
        self._started: set[str] = set()

    def has(self, unit: Unit, component: Component) -> bool:
        """It is one."""
        participant = self._node.participants.registered.get(component.name)
        asked = participant is not None and bool(participant.proxy) and ASKED in participant.callbacks
        return asked and bool(unit.nodeid)

    def start(self, component: Component) -> Steps:
        """Until it works, or may be given work."""
        if component.on_demand:
            return ""
        self._started.discard(component.name)
        why = yield from self._ask(AmfNotice.PROXIED_INSTANTIATE, component, component.times.instantiate)
        if not why:
            self._started.add(component.name)
        return why

    def end(self, component: Component) -> Steps:
        """What has failed, or does not end when it is told to, is cleaned up."""
        why = ""
        if not (yield from self._ends_as_told(component)):
            why = yield from self._ask(AmfNotice.PROXIED_CLEANUP, component, component.times.cleanup)
        self._node.participants.ended(component.name)
        return why if component.name in self._node.participants.registered else ""

    def _ends_as_told(self, component: Component) -> Steps:
        if component.on_demand:
            return (yield from self._duties.take_from(component.name))
        is_well = component.name in self._started and not self._fault_of(component)
        self._started.discard(component.name)
        return is_well and not (yield from self._ask(AmfNotice.TERMINATE, component, component.times.end))

    def _ask(self, what: AmfNotice, component: Component, seconds: float) -> Steps:
        number = self._expect(component)
        sent = self._node.participants.ask(what, component.name, number)
        self._node.expire(number, seconds if sent else 0.0)
        event = yield
        if not isinstance(event, Answered):
            return f"its proxy has not answered in {seconds:g} s"
        return "" if event.error == CsError.OK else "its proxy says that it has failed"
