"""Access to asyncio that does not load it for a program without coroutines, whose start it would slow down.

Only coroutines and their helpers may use `asyncio` from here.  Their program has imported it, so no import
takes place.  Blocking calls can run in a finalizer, a signal handler or a forked child, where an import can
deadlock or fail.  They use the functions, which also work while another thread is importing asyncio.
"""

from __future__ import annotations

import sys
from typing import TYPE_CHECKING

__all__ = ["asyncio", "is_cancellation", "running_loop", "running_task"]

if TYPE_CHECKING:
    import asyncio
else:

    class _Asyncio:
        """Shares the module's namespace from its first use on, so later uses cost nothing extra."""

        def __getattr__(self, name):
            if name.startswith("__"):  # tools such as `inspect` probe every global of a module
                raise AttributeError(name)
            import asyncio as module

            self.__dict__ = vars(module)
            return getattr(module, name)

    asyncio = _Asyncio()


def running_loop() -> asyncio.AbstractEventLoop | None:
    """Return the event loop that runs in this thread, if there is one."""
    # Unlike get_running_loop, this function raises no exception.
    find = getattr(sys.modules.get("asyncio"), "_get_running_loop", None)
    loop: asyncio.AbstractEventLoop | None = find and find()
    return loop


def running_task() -> asyncio.Task[object] | None:
    """Return the task that runs in this thread, if there is one."""
    if (loop := running_loop()) is None:
        return None
    task: asyncio.Task[object] | None = sys.modules["asyncio"].current_task(loop)
    return task


def is_cancellation(error: BaseException) -> bool:
    """Return True for an `asyncio.CancelledError`."""
    return isinstance(error, getattr(sys.modules.get("asyncio"), "CancelledError", ()))
