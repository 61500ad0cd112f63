"""Ends a daemon that has run out of memory.

gevent, threads and finalizers only report an exception. The daemon would go on without the watcher or thread
that has failed, and an unresponsive member is worse than a missing one.
"""

from __future__ import annotations

import os
import sys
import threading
from types import TracebackType
from typing import Final

import gevent

from aisexec.diagnostics.log import Logger
from aisexec.exit_codes import ExitCode
from aisexec.host.memory import allocate, is_free
from aisexec.totem.types import LOG_CRIT

WORKING_BYTES: Final = 32 << 20
"""If this much can be allocated after a MemoryError, its cause was one huge size and not a lack of memory."""

RESERVE_BYTES: Final = 2 << 20
"""The memory that is set aside for logging the last line."""

OUT_OF_MEMORY: Final = (
    "Out of memory: exiting; the other nodes continue running. Raise the daemon's limits (LimitAS, LimitDATA)"
    " or the machine's (vm.overcommit_memory), or store less data, and start it again."
)


def exit_when_out_of_memory(logger: Logger) -> None:
    """Check each exception that no caller has handled. Call this after locking memory.

    Locking would make the reserve resident.
    """
    reserve = allocate(RESERVE_BYTES)
    exiting = threading.RLock()

    def check(error: BaseException | None) -> None:
        if not isinstance(error, MemoryError) or is_free(WORKING_BYTES):
            return
        # A shutdown needs memory, so the daemon ends as in a crash. The lock makes other threads wait.
        with exiting:
            try:
                reserve.close()
                logger.log("MAIN", LOG_CRIT, OUT_OF_MEMORY)
                logger.close()
            finally:
                os._exit(ExitCode.FATAL_ERROR)

    hub = gevent.get_hub()
    report_in_loop, report_in_thread = hub.handle_error, threading.excepthook
    report_unraisable = sys.unraisablehook

    def on_loop_error(
        context: object, kind: type[BaseException], error: BaseException | None, trace: TracebackType | None
    ) -> None:
        check(error)
        report_in_loop(context, kind, error, trace)

    def on_thread_error(failure: threading.ExceptHookArgs) -> None:
        check(failure.exc_value)
        report_in_thread(failure)

    def on_unraisable_error(failure: sys.UnraisableHookArgs) -> None:
        check(failure.exc_value)
        report_unraisable(failure)

    setattr(hub, "handle_error", on_loop_error)  # noqa: B010 - no plain method
    threading.excepthook = on_thread_error
    sys.unraisablehook = on_unraisable_error
