"""Starts the library's threads so that they do no harm in a forked child."""

from __future__ import annotations

import _thread
import contextvars
import os
import sys
import threading
from collections.abc import Callable

from aisexec_ipc.waiting import original

_stopped: list[object] = []
"""The greenlets that `stop_copied_greenlet` has stopped.  Collecting one would unwind it."""


def are_threads_greenlets() -> bool:
    """Return True if gevent has patched the threads."""
    monkey = sys.modules.get("gevent.monkey")
    return monkey is not None and bool(monkey.is_module_patched("threading"))


def start_thread(name: str, target: Callable[..., object], *arguments: object) -> None:
    """Run `target` in a daemon thread, or in a greenlet if gevent has patched the threads."""
    if sys.is_finalizing():
        raise RuntimeError("cannot start a thread while Python exits")  # Python 3.11 would wait forever
    if are_threads_greenlets():
        import gevent

        # A fork copies a patched thread, but `threading` forgets it, and raises KeyError when it ends.
        gevent.spawn(target, *arguments).name = name
    else:
        start_plain_thread(name, target, *arguments)


def start_plain_thread(name: str, target: Callable[..., object], *arguments: object) -> None:
    """Run `target` in a daemon thread of `threading`, with an empty context.

    With `-X thread_inherit_context`, the thread would otherwise have its creator's deadline and locks.
    """
    run = contextvars.Context().run
    threading.Thread(target=run, args=(target, *arguments), name=name, daemon=True).start()


def start_without_waiting(target: Callable[[], object]) -> bool:
    """Start a thread as a finalizer may, and return whether that was possible."""
    if sys.is_finalizing() or is_thread_harmful():
        return False
    if are_threads_greenlets() and _thread.get_native_id() == os.getpid():
        sys.modules["gevent"].spawn(target)  # the hub of any other thread may never run
        return True
    try:
        original(_thread, "start_new_thread")(target, ())  # `threading` would wait for the thread
    except RuntimeError:
        return False
    return True


def is_thread_harmful() -> bool:
    """Return True in the master of a uWSGI that runs without --enable-threads.

    That process never releases the GIL.  If a thread waits for it, all workers that are forked later hang.
    """
    uwsgi = sys.modules.get("uwsgi")
    if uwsgi is None or not hasattr(uwsgi, "worker_id"):
        return False
    return uwsgi.worker_id() == 0 and not getattr(uwsgi, "has_threads", False)


def stop_copied_greenlet() -> None:
    """Stop a greenlet that a fork has copied during a call, just as a fork stops the other threads.

    The parent completes the call.  This returns only if gevent has not spawned the caller.
    """
    gevent = sys.modules.get("gevent")
    if gevent is not None and isinstance(current := gevent.getcurrent(), gevent.Greenlet):
        _stopped.append(current)
        while True:
            gevent.get_hub().switch()
