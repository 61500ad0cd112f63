"""The unanswered calls of this node's clients, from their arrival until their answer or their timeout."""

from __future__ import annotations

from collections import Counter, OrderedDict
from collections.abc import Callable
from dataclasses import dataclass, replace
from operator import attrgetter
from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.data.kv._requests import JOINED_BYTES_MAX, JOINED_CALLS_MAX
from aisexec.services.data.kv.joining import Joined
from aisexec.services.data.kv.messages import Function
from aisexec.services.data.kv.pipelines import Pipelines
from aisexec.services.data.kv.watches import Caller
from aisexec_ipc.kv import (
    CALL_BYTES_MAX,
    CALL_TIMEOUT,
    CALLS_MAX,
    RESERVED_RENEWALS,
    Error,
    Grant,
    PutWithTtl,
    RefusedError,
    Renew,
    Request,
    Revoke,
)

RENEWAL_BYTES_MAX: Final = 64
"""A request may have unknown bytes at its end. A renewal that is longer than this cannot use the reserve."""

_LEASE_CHANGES: Final = Grant, Revoke, PutWithTtl


@dataclass(slots=True)
class Call:
    """One request of a client, or several that are joined."""

    serial: int
    caller: Caller
    request: Request
    function: Function
    body: bytes
    deadline: float
    is_of_application: bool = False
    joined: Joined | None = None
    """All requests, if there are several. `caller` and `request` are then those of the first."""
    is_sent: bool = False
    """True if some node may have applied it."""
    is_applied: bool = False
    """True if this node has applied it, and waits until that is committed."""

    @property
    def is_in_doubt(self) -> bool:
        """True if it may have changed some node's store."""
        return self.is_sent and self.function is Function.WRITE

    def split(self) -> list[Call]:
        """Return a call for each request."""
        if self.joined is None:
            return [self]
        calls = []
        numbers, requests, bodies, writes, _ = self.joined
        for place, number in enumerate(numbers):
            single = replace(
                self,
                serial=self.serial + place,
                caller=Caller(self.caller.client, number),
                request=requests[place],
                function=Function.WRITE if writes[place] else Function.READ,
                body=bodies[place],
                joined=None,
            )
            calls.append(single)
        return calls


class Calls:
    """The calls by serial number, oldest first. `fail` answers one that has been removed."""

    def __init__(self, context: Context, fail: Callable[[Caller, Error], None]) -> None:
        self._context = context
        self._fail = fail
        self._calls: OrderedDict[int, Call] = OrderedDict()
        self.unsent: OrderedDict[int, Call] = OrderedDict()
        self.urgent: OrderedDict[int, Call] = OrderedDict()
        """The unsent renewals of leases. They take turns with `unsent`, so that no burst ends a lease."""
        self._changing = Counter[int]()
        """The calls that grant or revoke each lease. A renewal must not overtake them (promise kv-outcome).
        """
        self.pipelines = Pipelines()
        self._serial = self._bytes = 0
        self._requests = 0
        """The requests in `_calls`. Each has a serial number, even while it is joined."""
        self._alarm: Alarm | None = None

    def add(
        self,
        caller: Caller,
        request: Request,
        function: Function,
        body: bytes,
        is_application: bool = False,
        joined: Joined | None = None,
    ) -> None:
        """Queue a call. Raises RefusedError if too many are waiting."""
        requests = 1 if joined is None else len(joined.requests)
        queue = self.unsent
        if type(request) is Renew and len(body) <= RENEWAL_BYTES_MAX:
            is_full = self._requests >= CALLS_MAX + RESERVED_RENEWALS
            queue = self.unsent if request.lease in self._changing else self.urgent
        else:
            is_full = self._requests + requests > CALLS_MAX or self._bytes + len(body) > CALL_BYTES_MAX
        if is_full:
            raise RefusedError(Error.TOO_MANY_REQUESTS)
        if isinstance(request, _LEASE_CHANGES):
            self._changing[request.lease] += 1
        deadline = self._context.now + CALL_TIMEOUT
        call = Call(self._serial + 1, caller, request, function, body, deadline, is_application, joined)
        self._serial += requests
        self._requests += requests
        self._bytes += len(body)
        self._calls[call.serial] = queue[call.serial] = call
        self.pipelines.on_call(caller.client)
        if self._alarm is None:
            self._alarm = self._context.call_later(CALL_TIMEOUT, self._expire)

    @property
    def has_room_for_series(self) -> bool:
        """True if the longest series fits. A refused one would be decoded again for each of its requests."""
        has_bytes = self._bytes + JOINED_CALLS_MAX * JOINED_BYTES_MAX <= CALL_BYTES_MAX
        return has_bytes and self._requests + JOINED_CALLS_MAX <= CALLS_MAX

    @property
    def is_empty(self) -> bool:
        """True if no call waits for its answer."""
        return not self._calls

    def get(self, serial: int) -> Call | None:
        """Return a call, unless it has ended."""
        return self._calls.get(serial)

    def remove(self, call: Call) -> bool:
        """End a call, so that it is never sent again. Return False if it has ended before."""
        if self._calls.pop(call.serial, None) is None:
            return False
        self.unsent.pop(call.serial, None)
        request = call.request
        if type(request) is Renew:
            self.urgent.pop(call.serial, None)
        elif isinstance(request, _LEASE_CHANGES):
            self._changing[request.lease] -= 1
            if not self._changing[request.lease]:
                del self._changing[request.lease]
        self._requests -= 1 if call.joined is None else len(call.joined.requests)
        self._bytes -= len(call.body)
        self.pipelines.on_ended(call.caller.client)
        return True

    def drop(self, is_dropped: Callable[[Call], bool]) -> None:
        """End some calls without an answer."""
        for call in list(filter(is_dropped, self._calls.values())):
            self.remove(call)

    def send_again(self) -> None:
        """Queue all calls that the store has not applied. No earlier message for them may take effect."""
        self.urgent.clear()
        self.unsent = OrderedDict(pair for pair in self._calls.items() if not pair[1].is_applied)

    def split(self, is_split: Callable[[Call], bool]) -> None:
        """Replace some joined calls by single ones, in their places. The store must not have applied them."""
        calls, unsent = OrderedDict[int, Call](), OrderedDict[int, Call]()
        for call in self._calls.values():
            singles = [call]
            if call.joined is not None and is_split(call):
                assert not call.is_applied
                singles = call.split()
                for _ in singles[1:]:
                    self.pipelines.on_call(call.caller.client)
            for single in singles:
                calls[single.serial] = single
                if call.serial in self.unsent:
                    unsent[single.serial] = single
        self._calls, self.unsent = calls, unsent

    def on_store_replaced(self) -> None:
        """Give up the writes that the other store may or may not have, and have all reads repeated."""
        for call in self._calls.values():
            call.is_applied = False
        self.split(attrgetter("is_in_doubt"))
        for call in list(self._calls.values()):
            if call.is_in_doubt:
                self.end(call, Error.TIMEOUT)

    def on_quorum_lost(self) -> None:
        """End all calls."""
        for call in list(self._calls.values()):
            self.give_up(call)

    def give_up(self, call: Call) -> None:
        """End a call for lack of quorum. A write that has been sent may take effect in another partition."""
        self.remove(call)
        for single in call.split():
            self._fail(single.caller, Error.TIMEOUT if single.is_in_doubt else Error.NO_QUORUM)

    def end(self, call: Call, error: Error) -> None:
        """Answer a call with an error."""
        self.remove(call)
        for single in call.split():
            self._fail(single.caller, error)

    def _expire(self) -> None:
        self._alarm = None
        while self._calls:
            call = next(iter(self._calls.values()))
            if call.deadline > self._context.now:
                self._alarm = self._context.call_later(call.deadline - self._context.now, self._expire)
                return
            self.end(call, Error.TIMEOUT)
