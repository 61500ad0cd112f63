"""Opens and closes a handle's lock resources.  `_idle.py` keeps them between two locks.

A lock request that carries its name opens the resource itself.  The daemon may refuse such a request, so a
number can stand for a resource that is not open.  The next request for it then opens another.

These functions take the handle as an argument.  A reference to it would keep a dropped handle connected.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Final, TypeVar

from aisexec_ipc._cleanup import LockGuard
from aisexec_ipc.layouts.lck import (
    BATCH_MAX,
    LCK_OPEN_REQUEST,
    LckOpenFlag,
    LckOpenRequest,
    LckRequest,
    pack_batch,
)
from aisexec_ipc.layouts.sa import NAME_MAX
from libais._common.sa_types import decode, packed_name
from libais.errors import AccessError, BadHandleError, CsException, NoResourcesError
from libais.lck._codec import close_request
from libais.lck._locks import Lock
from libais.lck._room import NO_ROOM, ROOM_PAUSE, NoRoomError, time_for_room

if TYPE_CHECKING:
    from libais.lck import Handle

CLOSE_CALL: Final = "saLckResourceClose"

T = TypeVar("T")


def assign_resource(handle: Handle, lock: Lock) -> bytes | None:
    """Give `lock` a resource without a call.  Return None if only `open_resource` can do that.

    Otherwise return what the request must carry: the name, or nothing for an idle resource.
    """
    if not lock._resource and handle._idle.lend(lock):
        return b""
    if not 0 < len(lock.name) <= NAME_MAX:
        return None
    lock._resource = lock._resource or next(handle._numbers)
    return lock.name


def with_resource(handle: Handle, lock: Lock, send: Callable[[bytes], T]) -> T:
    """Give `lock` a resource, and request it through `send`, which gets what the request must carry."""
    name = assign_resource(handle, lock)
    if name is not None:
        try:
            if name:
                handle._idle.make_room()
                close_retired(handle)
            return send(name)
        except BadHandleError:
            if handle.closed:
                raise
        except NoResourcesError:
            if not name:
                raise
        handle._idle.retire_from(lock)
    open_resource(handle, lock)
    return send(b"")


def open_resource(handle: Handle, lock: Lock) -> None:
    """Open a resource for `lock` in a call of its own.  At a limit, close the idle ones first."""
    handle._idle.make_room()
    close_retired(handle)
    while True:
        try:
            _open(handle, lock)
            return
        except NoResourcesError as error:
            handle._idle.retire_surplus(keep=0)
            if not close_retired(handle):
                advice = f"cannot lock {decode(lock.name)!r}: {NO_ROOM}"
                raise NoRoomError(error.what, advice=advice) from None


def wait_for_room(handle: Handle, lock: Lock, end: float | None) -> None:
    """Give a resource to the refused request of a thread or greenlet."""
    while not lock._resource:
        with LockGuard(handle._turn_for_room) as turn:
            if turn.acquire(True, time_for_room(lock, end)) and not handle._idle.lend(lock):
                try:
                    open_resource(handle, lock)
                except NoRoomError:
                    handle._shortage.note_refusal(lock)
                    handle._waiter.sleep(ROOM_PAUSE)
    handle._shortage.note_room()


def close_retired(handle: Handle) -> bool:
    """Close the resources that are no longer wanted.  Return True if there were any."""
    numbers = list(handle._idle.retired)
    for start in range(0, len(numbers), BATCH_MAX):
        _close(handle, group := numbers[start : start + BATCH_MAX])
        for number in group:
            handle._idle.retired.pop(number, None)
    return bool(numbers)


def _open(handle: Handle, lock: Lock) -> None:
    what = "saLckResourceOpen"
    number = next(handle._numbers)
    request = LckOpenRequest(
        LckRequest.RESOURCE_OPEN,
        LCK_OPEN_REQUEST.size,
        number,
        LckOpenFlag.CREATE,
        packed_name(what, lock.name),
    )
    try:
        handle._request(what, LCK_OPEN_REQUEST.pack(request))
        lock._resource = number
    except CsException:
        raise
    except BaseException:
        handle._idle.retired[number] = lock.name  # the call was interrupted, but the open may still succeed
        raise


def _close(handle: Handle, numbers: list[int]) -> None:
    requests = list(map(close_request, numbers))
    if len(requests) > 1:
        try:
            handle._request(CLOSE_CALL, pack_batch(requests))
            return
        except AccessError:
            pass  # single requests outlast a user's right
    for request in requests:
        try:
            handle._request(CLOSE_CALL, request)
        except BadHandleError:
            handle._check_open(CLOSE_CALL)  # otherwise the resource was not open
