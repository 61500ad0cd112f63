"""API for AMF-aware applications, which are told to be active, stand by or exit (SA Forum AMF B.02.01).

    with amf.Component() as component:
        for role in component.roles():
            if role.active:
                serve(until=role.changed)

A program started from amf.conf finds its component name in the environment.  Without a name, for example
during development, the program runs standalone: it is active at once and gets no other role.  The program is
active on at most one node at a time.  It must have stopped working when the loop asks for the next role.
A program with several assignments uses `Component.serve`, which runs each role in a thread.
With asyncio, use `async with`, `Component.aroles` and `Role.await_changed`.
Errors are raised as exceptions from `libais.errors`, one class per SaAisErrorT.
"""

from __future__ import annotations

import contextlib
import functools
import math
import os
import threading
import time
from collections import deque
from collections.abc import AsyncIterator, Callable, Iterable, Iterator, Mapping
from types import MappingProxyType
from typing import NamedTuple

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
from libais._common.background import start_plain_thread
from libais._common.closing import Closing
from libais._common.finalizers import postponable_ending
from libais._common.functions import BLOCKING, check_function, check_result
from libais._common.handle import ServiceHandle
from libais._common.sa_types import NANOSECONDS, decode, packed_name
from libais._common.threads import to_completion
from libais._common.timeouts import end_of
from libais._common.waking import Signal
from libais.errors import BadHandleError, CsError, CsException, InvalidParamError

__all__ = ["Component", "HaState", "Role"]

NAME_VARIABLE = "SA_AMF_COMPONENT_NAME"

RESTART = 2
"""The recommended recovery SA_AMF_COMPONENT_RESTART."""

NEEDED = Callbacks.HEALTHCHECK | Callbacks.TERMINATE | Callbacks.CSI_SET | Callbacks.CSI_REMOVE


class Order(NamedTuple):
    """A callback request from the daemon to this component, such as a new assignment or a health check."""

    kind: AmfNotice
    invocation: int
    state: HaState = HaState.NONE
    instance: str = ""
    attributes: Mapping[str, str] = MappingProxyType({})
    former: str = ""
    rank: int = 0

    @property
    def gives_role(self) -> bool:
        """True if the program is to be active or a standby."""
        return self.state in (HaState.ACTIVE, HaState.STANDBY)


class _SignallingEvent(threading.Event):
    """An event that also wakes the tasks that wait for a signal."""

    def __init__(self, signal: Signal) -> None:
        super().__init__()
        self._signal = signal

    def set(self) -> None:
        super().set()
        self._signal.notify()


class Role:
    """An assignment of this program, active or standby.  It is valid until `changed` is set."""

    def __init__(self, order: Order) -> None:
        self.state = order.state
        self.instance = order.instance
        """The name of the component service instance, which identifies the workload."""
        self.attributes = order.attributes
        """The attributes of the component service instance, from amf.conf."""
        self.former = order.former
        """If active, the previously active component or "".  If standby, the currently active component."""
        self.rank = order.rank
        """The standby rank.  Rank 1 takes over first."""
        self._signal = Signal()
        self.changed: threading.Event = _SignallingEvent(self._signal)
        """Set when the role is revoked or the component is closed.

        The program must then stop its work and continue the loop.
        """
        self._thread: threading.Thread | None = None

    @property
    def active(self) -> bool:
        """True if the program is active, and False if it is a standby."""
        return self.state is HaState.ACTIVE

    async def await_changed(self, timeout: float | None = None) -> bool:
        """Wait as `changed.wait` does, in the event loop."""
        return await self._signal.await_(self.changed.is_set, end_of(timeout))

    def _stop(self) -> None:
        self.changed.set()
        if self._thread is not None and self._thread.is_alive():
            self._thread.join()

    def __repr__(self) -> str:
        state = "changed" if self.changed.is_set() else self.state.name.lower()
        return f"<libais.amf.Role {self.instance!r} {state}>"


class Handle(ServiceHandle[Order]):
    """A low-level connection to the AMF service.  Programs normally use `Component`."""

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
        """Report that a callback request has been carried out (saAmfResponse, saAmfCSIQuiescingComplete)."""
        request = AmfResponseRequest(kind, AMF_RESPONSE_REQUEST.size, order.invocation, CsError.OK)
        self._request("saAmfResponse", AMF_RESPONSE_REQUEST.pack(request))

    def register(self, name: str) -> None:
        """Register this process as the component `name` (saAmfComponentRegister)."""
        what = f"saAmfComponentRegister of {name!r}"
        names = packed_name(what, name), packed_name(what, "")
        request = AmfComponentRequest(AmfRequest.REGISTER, AMF_COMPONENT_REQUEST.size, NEEDED, *names)
        self._request(what, AMF_COMPONENT_REQUEST.pack(request))

    def start_healthcheck(self, name: str, key: str) -> None:
        """Start a health check that the daemon invokes (saAmfHealthcheckStart)."""
        what = f"saAmfHealthcheckStart of {key!r}"
        encoded = key.encode()
        request = AmfHealthcheckRequest(
            AmfRequest.HEALTHCHECK_START,
            AMF_HEALTHCHECK_REQUEST.size,
            Invoked.BY_AMF,
            RESTART,
            CsError.OK,
            AmfKey(encoded, len(encoded)),
            packed_name(what, name),
        )
        try:
            self._request(what, AMF_HEALTHCHECK_REQUEST.pack(request))
        except ValueError as error:
            raise InvalidParamError(f"{what}: {error}") from None

    def report_error(self, name: str) -> None:
        """Report an error of the component `name` and ask for a restart (saAmfComponentErrorReport)."""
        what = "saAmfComponentErrorReport"
        now = int(time.time() * NANOSECONDS)
        request = AmfErrorRequest(
            AmfRequest.ERROR_REPORT, AMF_ERROR_REQUEST.size, now, RESTART, packed_name(what, name)
        )
        self._request(what, AMF_ERROR_REQUEST.pack(request))


def _confirm(handle: Handle, order: Order) -> None:
    with contextlib.suppress(InvalidParamError):  # the request has already timed out
        handle.respond(order)
        if order.state is HaState.QUIESCING:
            handle.respond(order, AmfRequest.QUIESCING_COMPLETE)


class Component(Closing):
    """Registers this program as a component of amf.conf.  Use it in a `with` or `async with` block.

    AMF may make a registered program active at any time, so load the program's state first.

    name: the component's name; by default, the environment variable SA_AMF_COMPONENT_NAME.
    healthchecks: keys of health checks in amf.conf.  They pass while `is_well` returns True.
    is_well: called in a separate thread for each health check.
    retry_for, connect_timeout, waiter: see `libais.cpg.Handle`.
    Raises InvalidParamError if amf.conf has no such component, ExistError if another program has registered
    it, BadOperationError if it belongs to another node, NotExistError for an unknown health check, and
    LibraryError if the daemon is not running.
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
        """The component's name, or "" if the program runs standalone."""
        check_function("is_well", is_well, BLOCKING)
        self._is_well = is_well
        self._orders: deque[Order | BaseException] = deque()
        """What the program has yet to carry out.  An order stays here until its role is in `_roles`."""
        self._roles: dict[str, Role] = {}
        """The roles on which the program may be working, by instance."""
        self._has_threads = False
        """True if `serve` runs the roles, so that none of them blocks the next order."""
        self._terminate_request: Order | None = None
        """The terminate request, which `close` answers after the program has cleaned up."""
        self._changing = threading.Condition()
        self._order_signal = Signal()
        """Wakes `aroles`, as `_changing` wakes `roles`."""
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
            start_plain_thread("amf", self._listen, self._handle)

    def roles(self) -> Iterator[Role]:
        """Iterate over the roles assigned to this program.  The iteration stops when the program must exit.

        An assignment is confirmed when the loop takes it.  So a loop that is busy with an active role does
        not confirm a second one, and AMF treats that as a failure: use `serve` for several.  A standby role
        ends with any new order.
        Raises LibraryError if the daemon has exited.  Another node may then have taken over the work.
        """
        if self._handle is None:
            yield self._standalone_role()
            return
        while True:
            self._handle._check_owner("roles")
            with self._changing:
                self._changing.wait_for(lambda: self._orders)
            order, role = self._next_order()
            if order.kind is AmfNotice.TERMINATE:
                return
            _confirm(self._handle, order)
            if role is not None:
                yield role

    async def aroles(self) -> AsyncIterator[Role]:
        """Iterate as `roles` does, from asyncio."""
        if self._handle is None:
            yield self._standalone_role()
            return
        while True:
            self._handle._check_owner("aroles")
            await self._order_signal.await_(lambda: bool(self._orders), math.inf)
            order, role = self._next_order()
            if order.kind is AmfNotice.TERMINATE:
                return
            await to_completion(functools.partial(_confirm, self._handle, order))
            if role is not None:
                yield role

    def _standalone_role(self) -> Role:
        with self._changing:
            return self._roles.setdefault("", Role(Order(AmfNotice.CSI_SET, 0, HaState.ACTIVE)))

    def _next_order(self) -> tuple[Order, Role | None]:
        """End the roles that the first order revokes, and return it with the role that it gives, if any."""
        with self._changing:
            order = self._orders[0]
            revoked = [role for role in self._roles.values() if self._revokes(order, role)]
        for old in revoked:
            old._stop()
        role = self._take(revoked)
        if isinstance(order, BaseException):
            raise order
        if order.kind is AmfNotice.TERMINATE:
            self._terminate_request = order
        return order, role

    def serve(self, work: Callable[[Role], object]) -> None:
        """Call `work(role)` in a new thread for each role, and return when the program must exit.

        `work` must return when `role.changed` is set.  Only then can another program become active for that
        instance.  If `work` raises an exception, all roles end, and this call raises it.
        Raises the errors of `roles`, and TypeError if `work` is or returns a generator or coroutine.
        """
        check_function("serve", work, "`aroles`")

        def run(role: Role) -> None:
            try:
                check_result("serve", work(role), "`aroles`")
            except BaseException as error:
                self._enqueue(error)

        if self._handle is None:
            check_result("serve", work(next(self.roles())), "`aroles`")
            return
        self._has_threads = True
        try:
            for role in self.roles():
                role._thread = threading.Thread(target=run, args=(role,), name=role.instance, daemon=True)
                role._thread.start()
        finally:
            for role in self._roles.values():
                role.changed.set()
            for role in self._roles.values():
                role._stop()

    def _revokes(self, order: Order | BaseException, role: Role) -> bool:
        if isinstance(order, BaseException) or order.kind is AmfNotice.TERMINATE:
            return True
        # A loop that waits as the standby of one instance must be able to take over another.
        return order.instance == role.instance or not (role.active or self._has_threads)

    def _take(self, revoked: list[Role]) -> Role | None:
        """Replace the roles that the first order has revoked by the role that it gives, if any."""
        with self._changing:
            order = self._orders.popleft()
            for old in revoked:
                del self._roles[old.instance]
            if isinstance(order, BaseException) or not order.gives_role:
                return None
            self._roles[order.instance] = role = Role(order)
            if any(self._revokes(later, role) for later in self._orders):
                role.changed.set()
        return role

    def report_error(self) -> None:
        """Report an error, so that this program is restarted.  This has no effect in a standalone program."""
        if self._handle is not None:
            self._handle.report_error(self.name)

    def _listen(self, handle: Handle) -> None:
        try:
            for order in handle.events():
                if order.kind is AmfNotice.HEALTHCHECK:
                    check_result("is_well", is_well := self._is_well(), BLOCKING)
                    if is_well:
                        handle.respond(order)
                elif self._is_carried_out(order):
                    _confirm(handle, order)  # the loop may be busy with another instance
                else:
                    self._enqueue(order)
        except CsException as error:
            self._enqueue(error)
        else:
            self._enqueue(BadHandleError("the component was closed"))

    def _is_carried_out(self, order: Order) -> bool:
        """Return True if the order withdraws an instance for which the program has no role."""
        if order.gives_role or order.kind is AmfNotice.TERMINATE:
            return False
        with self._changing:
            return not self._orders and order.instance not in self._roles

    def _enqueue(self, order: Order | BaseException) -> None:
        with self._changing:
            self._orders.append(order)
            for role in self._roles.values():
                if self._revokes(order, role):
                    role.changed.set()
            self._changing.notify()
        self._order_signal.notify()

    @postponable_ending
    def close(self) -> None:
        """End all roles, and disconnect from the daemon.  A second call has no effect.

        A program that was told to terminate is then killed if it is still running.  Any other is restarted.
        """
        # A forked child may have inherited the lock held. `_listen` ends a role that begins after this.
        for role in list(self._roles.values()):
            role.changed.set()
        if self._handle is not None and not self._handle.closed:
            if self._terminate_request is not None:
                with contextlib.suppress(CsException):
                    self._handle.respond(self._terminate_request)
            self._handle.close()

    def __repr__(self) -> str:
        return f"<libais.amf.Component {self.name or 'standalone'!r}>"
