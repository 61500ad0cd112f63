"""The entry point of the guard process, which supervises the services that AMF runs.

The guard survives the executive: kept components run until the lease expires, and a restarted executive
reconnects. The guard's parent is a subreaper that only waits. If the guard is killed, the parent inherits its
descendants and kills them.

The arguments are the descriptor of a stream socket to the executive, the name of the node on this machine,
the path of the record file under /run, and the executive's release.
"""

from __future__ import annotations

import os
import resource
import signal
import socket
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from aisexec_guard.abandoned import clean_up_abandoned
from aisexec_guard.child import adopt_orphans, reset_scheduling, set_parent_death_signal
from aisexec_guard.executives import Executives
from aisexec_guard.groups import Groups
from aisexec_guard.guard import Guard
from aisexec_guard.handover import Handover
from aisexec_guard.loop import Loop
from aisexec_guard.processes import kill_descendants, send_signal
from aisexec_guard.protocol import Notice, Request
from aisexec_guard.record import Record
from aisexec_guard.signals import catch_signals

PROCESS_NAME: Final = "aisexec-guard"
STANDARD_ERROR: Final = 2
POLL_INTERVAL: Final = 1.0
"""Seconds between checks whether another guard is waiting to take over."""


def main(arguments: Sequence[str] = sys.argv[1:]) -> None:
    """Run the guard until it is told to stop, or has no executive and nothing to keep for one."""
    descriptor, name, path = arguments[:3]
    release = "".join(arguments[3:4])  # a daemon of 1.4.0 that still runs after an upgrade gives none
    with suppress(OSError):
        Path("/proc/self/comm").write_text(PROCESS_NAME)
    for each in os.listdir("/proc/self/fd"):
        with suppress(OSError):  # the descriptor that listed the directory is already closed
            os.set_inheritable(int(each), int(each) <= STANDARD_ERROR)
    reset_scheduling()
    adopt_orphans()
    _fork_from_parent(int(descriptor), Path(path))
    adopt_orphans()
    _allow_descriptors()
    loop = Loop()
    record = Record(Path(path))
    groups = Groups(name, record.groups)
    leftovers = groups.kill_leftovers()
    record.groups = groups.place

    finished: list[bool] = []

    def handle(request: Request) -> None:
        if not handover.handle(request, is_busy=guard.is_busy):
            guard.handle(request)

    def on_connected() -> None:
        handover.on_executive_connected()
        guard.on_executive_connected()

    def on_disconnected() -> None:
        handover.on_executive_disconnected()
        guard.on_executive_disconnected()

    executives = Executives(loop, Path(path), handle, on_connected, on_disconnected)
    handover = Handover(release, executives.send)
    guard = Guard(loop, groups, record, executives.send)
    executives.attach(socket.socket(fileno=int(descriptor)))

    def on_signals(numbers: bytes) -> None:
        if signal.SIGTERM in numbers:
            guard.stop_all("the guard received SIGTERM", done=lambda: finished.append(True))
        guard.reap()

    catch_signals(loop, (signal.SIGCHLD, signal.SIGTERM), on_signals)
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT):
        signal.signal(number, signal.SIG_IGN)
    if not groups.place:
        found = "Cannot create cgroups; tracking service processes by their parents instead"
        executives.send(Notice(found))
    if leftovers:
        executives.send(Notice(f"Killed processes left by an earlier guard: {leftovers}"))
    def check_for_successor() -> None:
        """Stop everything and exit if an executive that cannot use this guard has started another one."""
        if record.has_waiter:
            guard.stop_all("another guard is taking over", done=lambda: finished.append(True))
        else:
            loop.call_later(POLL_INTERVAL, check_for_successor)

    check_for_successor()
    guard.stop_all("the guard has started")
    while not finished and (executives.is_connected or guard.is_busy or handover.is_waiting):
        loop.run_once()
    executives.close()
    groups.remove()
    if record.is_empty:
        record.remove()


def _fork_from_parent(descriptor: int, record: Path) -> None:
    """Fork, and return only in the child. The parent waits, and cleans up if the child dies abnormally."""
    parent, executive = os.getpid(), os.getppid()
    # The child may be ready before the parent has handlers, and a parent that dies could not clean up.
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, (signal.SIGTERM, signal.SIGQUIT))
    pid = os.fork()
    if not pid:
        signal.pthread_sigmask(signal.SIG_SETMASK, mask)
        set_parent_death_signal(parent, signal.SIGTERM)
        return
    os.close(descriptor)
    # SIGTERM requests a clean stop. SIGQUIT kills a guard that no longer responds.
    signal.signal(signal.SIGTERM, lambda *_: send_signal(pid, signal.SIGTERM))
    signal.signal(signal.SIGQUIT, lambda *_: send_signal(pid, signal.SIGKILL))
    for number in (signal.SIGHUP, signal.SIGINT):
        signal.signal(number, signal.SIG_IGN)
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    for number in (signal.SIGTERM, signal.SIGQUIT):
        signal.signal(number, signal.SIG_IGN)  # the guard's pid may have been reused
    if status:
        kill_descendants()
        if os.getppid() != executive:  # a live executive starts a new guard, which cleans up
            clean_up_abandoned(record)
    os._exit(bool(status))


def _allow_descriptors() -> None:
    """Raise the limit on open files: each program needs several, and containers default to 1024."""
    with suppress(OSError, ValueError):
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


if __name__ == "__main__":
    main()
