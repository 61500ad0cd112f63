"""A program that is one of several, and is told to be active, to stand by, or to end (SA Forum AMF B.02.01).

    with amf.Component() as component:
        for role in component.roles():
            if role.active:
                serve(until=role.changed)

Its name is in the environment of programs that amf.conf starts.  Without one, on a desk, the program is
active at once and nobody tells it anything else.  While one node's program is active no other is; it has
stopped when the loop comes back for the next role.

Failures are exceptions of `libais.errors`, one class per SaAisErrorT.
"""

from __future__ import annotations

import contextlib
import os
import queue
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from types import MappingProxyType, TracebackType
from typing import NamedTuple, Self

from aisexec_ipc.layouts.amf import (
    AMF_COMPONENT_NOTICE,
    AMF_COMPONENT_REQUEST,
    AMF_CSI_NOTICE,
    AMF_ERROR_REQUEST,
    AMF_HEALTHCHECK_REQUEST,
    AMF_RESPONSE_REQUEST,
    SERVICE_NAME,
    AmfComponentRequest,
    AmfErrorRequest,
    AmfHealthcheckRequest,
    AmfKey,
    AmfNotice,
    AmfRequest,
    AmfResponseRequest,
    Callbacks,
    HaState,
    Invoked,
    unpack_attributes,
)
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.sa import name_of
from aisexec_ipc.waiting import Waiter
from libais._handle import ServiceHandle
from libais._sa_types import NANOSECONDS, decode, packed_name
from libais.errors import BadHandleError, CsError, CsException, InvalidParamError

__all__ = ["Component", "HaState", "Role"]

NAME_VARIABLE = "SA_AMF_COMPONENT_NAME"

RESTART = 2
"""SA_AMF_COMPONENT_RESTART."""

NEEDED = Callbacks.HEALTHCHECK | Callbacks.TERMINATE | Callbacks.CSI_SET | Callbacks.CSI_REMOVE


class Order(NamedTuple):
    """What the executive wants of this component."""

    kind: AmfNotice
    invocation: int
    state: HaState = HaState.NONE
    instance: str = ""
    attributes: Mapping[str, str] = MappingProxyType({})
    former: str = ""
    rank: int = 0


class Role:
    """What this program has to be for a while."""

    def __init__(self, order: Order) -> None:
        self.state = order.state
        self.instance = order.instance
        """The component service instance: what is to be done, where a program can do several things."""
        self.attributes = order.attributes
        """Of that, by amf.conf."""
        self.former = order.former
        """Active: the component that was before, or "".  Standby: the one that is."""
        self.rank = order.rank
        """Standby: 1 takes over first."""
        self.changed = threading.Event()
        """Set when something else is wanted: stop, and let the loop go on."""

    @property
    def active(self) -> bool:
        """This one does the work; else it stands by."""
        return self.state is HaState.ACTIVE

    def __repr__(self) -> str:
        state = "changed" if self.changed.is_set() else self.state.name.lower()
        return f"<libais.amf.Role {self.instance!r} {state}>"


class Handle(ServiceHandle[Order]):
    """A connection; `Component` is the way to use it."""

    _prefix = "saAmf"

    def _decode(self, message: bytes) -> Order | None:
        kind = RESPONSE_HEADER.unpack(message).id
        if kind in (AmfNotice.CSI_SET, AmfNotice.CSI_REMOVE):
            csi = AMF_CSI_NOTICE.unpack(message)
            return Order(
                AmfNotice(kind),
                csi.invocation,
                HaState(csi.role),
                decode(name_of(csi.csi)),
                MappingProxyType(dict(unpack_attributes(message))),
                decode(name_of(csi.active)),
                csi.rank,
            )
        if kind in (AmfNotice.HEALTHCHECK, AmfNotice.TERMINATE):
            return Order(AmfNotice(kind), AMF_COMPONENT_NOTICE.unpack(message).invocation)
        return None

    def respond(self, order: Order, kind: AmfRequest = AmfRequest.RESPONSE) -> None:
        """It is done.  saAmfResponse, saAmfCSIQuiescingComplete."""
        request = AmfResponseRequest(kind, AMF_RESPONSE_REQUEST.size, order.invocation, CsError.OK)
        self._request("saAmfResponse", AMF_RESPONSE_REQUEST.pack(request))

    def register(self, name: str) -> None:
        """saAmfComponentRegister."""
        what = f"saAmfComponentRegister of {name!r}"
        names = packed_name(what, name), packed_name(what, "")
        request = AmfComponentRequest(AmfRequest.REGISTER, AMF_COMPONENT_REQUEST.size, NEEDED, *names)
        self._request(what, AMF_COMPONENT_REQUEST.pack(request))

    def start_healthcheck(self, name: str, key: str) -> None:
        """saAmfHealthcheckStart, to be asked by the executive."""
        what = f"saAmfHealthcheckStart of {key!r}"
        said = key.encode()
        request = AmfHealthcheckRequest(
            AmfRequest.HEALTHCHECK_START,
            AMF_HEALTHCHECK_REQUEST.size,
            Invoked.BY_AMF,
            RESTART,
            CsError.OK,
            AmfKey(said, len(said)),
            packed_name(what, name),
        )
        try:
            self._request(what, AMF_HEALTHCHECK_REQUEST.pack(request))
        except ValueError as error:
            raise InvalidParamError(f"{what}: {error}") from None

    def report_error(self, name: str) -> None:
        """saAmfComponentErrorReport."""
        what = "saAmfComponentErrorReport"
        now = int(time.time() * NANOSECONDS)
        request = AmfErrorRequest(
            AmfRequest.ERROR_REPORT, AMF_ERROR_REQUEST.size, now, RESTART, packed_name(what, name)
        )
        self._request(what, AMF_ERROR_REQUEST.pack(request))


class Component:
    """This program, as amf.conf knows it; a context manager.

    name: where the environment does not say it.
    healthchecks: keys of those in amf.conf that are answered as long as `is_well`, called in another thread,
    says so.
    retry_for, connect_timeout, waiter: as in `libais.cpg.Handle`.

    Raises InvalidParamError for a name that amf.conf does not have, ExistError when another program has
    registered it, BadOperationError when it belongs to another node, NotExistError for an unknown
    healthcheck, LibraryError when no executive runs.
    """

    def __init__(
        self,
        name: str | None = None,
        *,
        healthchecks: Iterable[str] = (),
        is_well: Callable[[], bool] = lambda: True,
        retry_for: float = 10.0,
        connect_timeout: float | None = None,
        waiter: Waiter | None = None,
    ) -> None:
        self.name = name if name is not None else os.environ.get(NAME_VARIABLE, "")
        """"" on a desk."""
        self._is_well = is_well
        self._orders: queue.SimpleQueue[Order | CsException] = queue.SimpleQueue()
        self._role: Role | None = None
        self._farewell: Order | None = None
        """To end; answered when all is put away."""
        self._lock = threading.Lock()
        self._handle: Handle | None = None
        if self.name:
            self._handle = Handle(
                SERVICE_NAME, retry_for=retry_for, connect_timeout=connect_timeout, waiter=waiter
            )
            try:
                self._handle.register(self.name)
                for key in healthchecks:
                    self._handle.start_healthcheck(self.name, key)
            except BaseException:
                self._handle.close()
                raise
            threading.Thread(target=self._listen, args=(self._handle,), name="amf", daemon=True).start()

    def roles(self) -> Iterator[Role]:
        """What this program has to be, one after the other; ends when it has to end.

        Raises LibraryError when the executive is gone: then others may have the work.
        """
        if self._handle is None:
            yield Role(Order(AmfNotice.CSI_SET, 0, HaState.ACTIVE))
            return
        while True:
            order = self._orders.get()
            if isinstance(order, CsException):
                raise order
            if order.kind is AmfNotice.TERMINATE:
                self._farewell = order
                return
            role = self._take(order)
            with contextlib.suppress(InvalidParamError):  # it took us too long, and nobody waits any more
                self._handle.respond(order)
                if order.state is HaState.QUIESCING:
                    self._handle.respond(order, AmfRequest.QUIESCING_COMPLETE)
            if role is not None:
                yield role

    def _take(self, order: Order) -> Role | None:
        role = Role(order) if order.state in (HaState.ACTIVE, HaState.STANDBY) else None
        with self._lock:
            self._role = role
            if role is not None and not self._orders.empty():
                role.changed.set()
        return role

    def report_error(self) -> None:
        """Something is wrong: have this program started again.  Harmless on a desk."""
        if self._handle is not None:
            self._handle.report_error(self.name)

    def _listen(self, handle: Handle) -> None:
        try:
            for order in handle.events():
                if order.kind is AmfNotice.HEALTHCHECK:
                    if self._is_well():
                        handle.respond(order)
                else:
                    self._tell(order)
        except CsException as error:
            self._tell(error)
        else:
            self._tell(BadHandleError("the component was closed"))

    def _tell(self, order: Order | CsException) -> None:
        with self._lock:
            self._orders.put(order)
            if self._role is not None:
                self._role.changed.set()

    def close(self) -> None:
        """Leave.  Twice is harmless.

        A program that was to end is killed if it is still there then; another one is started again.
        """
        if self._handle is not None and not self._handle.closed:
            if self._farewell is not None:
                with contextlib.suppress(CsException):
                    self._handle.respond(self._farewell)
            self._handle.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()

    def __repr__(self) -> str:
        return f"<libais.amf.Component {self.name or 'on a desk'!r}>"
