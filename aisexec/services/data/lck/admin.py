"""The administrative calls of the lock service: listing locks and releasing them by force."""

from __future__ import annotations

from collections.abc import Iterator
from itertools import islice, repeat

from aisexec.services.base.calls import requested_name
from aisexec.services.base.listings import LISTINGS_MAX, Page
from aisexec.services.base.service import Context
from aisexec.services.data.lck.limits import LCK_LISTED_MAX
from aisexec.services.data.lck.messages import ForceRelease
from aisexec.services.data.lck.outbox import Outbox
from aisexec.services.data.lck.sessions import Session
from aisexec.services.data.lck.table import Lock, Table
from aisexec.totem.types import LOG_NOTICE
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import LISTING, listing_number, pack_response
from aisexec_ipc.layouts.lck import (
    LCK_FREE_REQUEST,
    LCK_LIST_REQUEST,
    LCK_LIST_RESPONSE,
    LCK_LISTED,
    LckHolding,
    LckListed,
    LckListResponse,
    LckRequest,
)
from aisexec_ipc.layouts.sa import pack_name


class AdminRequests:
    """Handlers for the calls behind `aisctl lock list` and `aisctl lock release`."""

    def __init__(self, context: Context, table: Table, outbox: Outbox) -> None:
        self._context = context
        self._table = table
        self._outbox = outbox

    def list_locks(self, session: Session, message: bytes) -> None:
        """Respond with one page of the lock table, or with the first holder of one resource."""
        skip = LCK_LIST_REQUEST.unpack(message).skip
        listing = listing_number(message, LCK_LIST_REQUEST.size)
        name = message[LCK_LIST_REQUEST.size + LISTING.size :]
        if listing > LISTINGS_MAX:
            self._context.respond(session.client.id, pack_response(LckRequest.LIST, CsError.NO_RESOURCES))
            return
        if name:
            resource = self._table.find(name)
            holders = () if resource is None or skip else islice(resource.held.values(), 1)
            listed = [_listed((name, lock)) for lock in holders]
        else:
            page = Page(listing, LckRequest.LIST, skip, LCK_LISTED_MAX)
            listed = session.listings.read(page, self._locks, _listed)
        size = LCK_LIST_RESPONSE.size + LCK_LISTED.size * len(listed)
        head = LckListResponse(LckRequest.LIST, size, CsError.OK, len(listed))
        self._context.respond(session.client.id, LCK_LIST_RESPONSE.pack(head) + b"".join(listed))

    def _locks(self) -> Iterator[tuple[bytes, Lock]]:
        """Yield the locks of the resources that exist now. A resource is read when its turn comes."""
        for name in list(self._table.resources):
            # With `find`, one page could do the whole sweep. Expired locks are listed until it reaches them.
            if (resource := self._table.resources.get(name)) is not None:
                yield from zip(repeat(name), (*resource.held.values(), *resource.waiting.values()))

    def force_release(self, session: Session, message: bytes) -> None:
        """Multicast ForceRelease if the named process holds the resource; else respond NOT_EXIST."""
        request = LCK_FREE_REQUEST.unpack(message)
        name = requested_name(request.name)
        resource = self._table.find(name)
        holds = resource is not None and any(
            (lock.key.nodeid, lock.pid) == (request.nodeid, request.pid) for lock in resource.held.values()
        )
        if holds:
            self._context.log(
                LOG_NOTICE,
                f"Command accepted from uid {session.client.uid}, pid {session.client.pid}: release lock"
                f" {name.decode('utf-8', 'backslashreplace')!r} of process {request.pid}"
                f" on node {request.nodeid} by force",
            )
            self._outbox.send(ForceRelease(self._context.wall_time, name, request.nodeid, request.pid))
        error = CsError.OK if holds else CsError.NOT_EXIST
        self._context.respond(session.client.id, pack_response(LckRequest.FREE, error))


def _listed(entry: tuple[bytes, Lock]) -> bytes:
    name, lock = entry
    return LCK_LISTED.pack(
        LckListed(
            lock.key.nodeid, lock.pid, lock.mode, _holding(lock), lock.since, lock.number, pack_name(name)
        )
    )


def _holding(lock: Lock) -> LckHolding:
    if not lock.number:
        return LckHolding.WAITED_FOR
    return LckHolding.ORPHANED if lock.orphan else LckHolding.HELD
