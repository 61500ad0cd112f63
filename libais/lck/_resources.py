"""Opens and closes a handle's lock resources.  `_idle.py` keeps them between two locks.

These functions take the handle as an argument.  A reference to it would keep a dropped handle connected.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from aisexec_ipc.layouts.lck import (
    LCK_OPEN_REQUEST,
    LCK_RESOURCE_REQUEST,
    LckOpenFlag,
    LckOpenRequest,
    LckRequest,
    LckResourceRequest,
)
from libais._common.sa_types import decode, packed_name
from libais.errors import BadHandleError, CsException, NoResourcesError
from libais.lck._locks import Lock
from libais.limits import IDLE_LOCK_NAMES_MAX

if TYPE_CHECKING:
    from libais.lck import Handle


def provide_resource(handle: Handle, lock: Lock) -> None:
    """Give `lock` an idle open resource for its name, opening one if necessary."""
    if handle._idle.lend(lock):
        return
    _close_idle(handle, keep=IDLE_LOCK_NAMES_MAX - 1)
    while True:
        try:
            _open(handle, lock)
            return
        except NoResourcesError as error:
            if not _close_idle(handle, keep=0):
                raise NoResourcesError(
                    error.what,
                    advice=f"cannot lock {decode(lock.name)!r}: too many lock names are in use, "
                    f"{len(handle._locks)} of them on this handle (limits: lck.opens and lck.resources)",
                ) from None


def close_retired(handle: Handle) -> bool:
    """Close the resources that are no longer wanted.  Return True if there were any."""
    numbers = list(handle._idle.retired)
    for number in numbers:
        _close(handle, number)
        handle._idle.retired.pop(number, None)
    return bool(numbers)


def _close_idle(handle: Handle, keep: int) -> bool:
    """Close all but `keep` idle resources.  Return True if there were more."""
    handle._idle.retire_surplus(keep)
    return close_retired(handle)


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


def _close(handle: Handle, number: int) -> None:
    request = LckResourceRequest(LckRequest.RESOURCE_CLOSE, LCK_RESOURCE_REQUEST.size, number)
    try:
        handle._request("saLckResourceClose", LCK_RESOURCE_REQUEST.pack(request))
    except BadHandleError:
        handle._check_open("saLckResourceClose")  # otherwise the resource was not open
