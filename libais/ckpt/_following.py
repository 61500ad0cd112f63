"""Asks the daemon which sections of a checkpoint have changed."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

from aisexec_ipc.layouts.ckpt import (
    CKPT_CHANGES_REQUEST,
    CKPT_CHECKPOINT_REQUEST,
    CKPT_FOLLOW_RESPONSE,
    CkptChangesRequest,
    CkptCheckpointRequest,
    CkptRequest,
    unpack_changes,
)
from libais._common.call_thread import CallThread
from libais._common.sa_types import to_time
from libais._common.timeouts import Countdown
from libais.ckpt._handle import CheckpointHandle
from libais.ckpt._types import Changes
from libais.errors import BadHandleError, LibraryError

WHAT = "saCkptCheckpointChangesGet"

T = TypeVar("T")


async def await_report(thread: CallThread, changes: Callable[[], T], forget: Callable[[], None]) -> T:
    """Wait for a report from a task.  If the task does not get it, the next one is a reset."""
    try:
        return await thread.call(changes)
    except BaseException:
        forget()
        thread.submit(forget)  # the interrupted call may still receive a report
        raise


class Follower:
    """The client's side of following one open checkpoint."""

    def __init__(self, handle: CheckpointHandle[Any, Any], checkpoint: int) -> None:
        self._handle = handle
        self._checkpoint = checkpoint
        self.call_thread = CallThread()
        """Waits for changes on behalf of a task, beside the handle's other calls."""
        self._ticket = 0
        self._sequence = 0
        """The number of the last report that the program has got, or 0 if it may have missed one."""

    def forget(self) -> None:
        """Make the next report a reset, because the program has not got the last one."""
        self._sequence = 0

    def changes(self, timeout: float | None) -> Changes[bytes]:
        """See `Checkpoint.changes`."""
        countdown = Countdown(timeout)
        sequence = self._sequence
        self.forget()
        self._ticket = self._ticket or self._follow()

        def request() -> bytes:
            size, time = CKPT_CHANGES_REQUEST.size, to_time(countdown.left)
            fields = CkptChangesRequest(CkptRequest.CHANGES, size, self._ticket, sequence, time)
            return CKPT_CHANGES_REQUEST.pack(fields)

        try:
            response = self._handle._query_aside(WHAT, request, countdown.left)
        except (LibraryError, BadHandleError):
            # An exiting daemon ends the two connections one after the other. A request on the handle's own
            # connection waits for its end, by which `libais.connect` knows that it must reconnect.
            # Otherwise, a ticket that has ended with that connection would look like a lost checkpoint.
            self._follow()
            raise
        try:
            self._sequence, keys = unpack_changes(response)
        except ValueError as error:
            raise LibraryError(f"{WHAT}: {error}") from None
        return Changes(keys is None, keys or [])

    def _follow(self) -> int:
        head = CkptCheckpointRequest(CkptRequest.FOLLOW, CKPT_CHECKPOINT_REQUEST.size, self._checkpoint)
        response = self._handle._query(WHAT, CKPT_CHECKPOINT_REQUEST.pack(head))
        return self._handle._unpack(WHAT, CKPT_FOLLOW_RESPONSE, response).ticket
