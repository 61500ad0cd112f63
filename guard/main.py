"""The guard's process: starts, watches and ends what AMF runs.

It outlives the executive: what may go on does so until the lease is over, and the next executive finds it.

It has a parent that does nothing but wait: if the guard is killed, the kernel gives that one all that was
below it, and it ends there.

    aisexec-guard FD NAME RECORD

FD: a stream socket to the executive; NAME: this node's on this machine; RECORD: a file below /run, beside
which later executives find us.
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

from aisexec_guard.abandoned import end_abandoned
from aisexec_guard.child import adopt_orphans, end_with_parent, reset_scheduling
from aisexec_guard.executives import Executives
from aisexec_guard.groups import Groups
from aisexec_guard.guard import Guard
from aisexec_guard.loop import Loop
from aisexec_guard.processes import end_children, send_signal
from aisexec_guard.protocol import Notice
from aisexec_guard.record import Record
from aisexec_guard.signals import catch_signals

PROCESS_NAME: Final = "aisexec-guard"
STANDARD_ERROR: Final = 2
LOOK_AGAIN: Final = 1.0
"""Seconds until it is looked again whether another guard waits."""


def main(arguments: Sequence[str] = sys.argv[1:]) -> None:
    """Until the executive closes the socket."""
    descriptor, name, path = arguments
    with suppress(OSError):
        Path("/proc/self/comm").write_text(PROCESS_NAME)
    for each in os.listdir("/proc/self/fd"):
        with suppress(OSError):  # the directory itself is closed by now
            os.set_inheritable(int(each), int(each) <= STANDARD_ERROR)
    reset_scheduling()
    adopt_orphans()
    _fork_from_parent(int(descriptor), Path(path))
    adopt_orphans()
    _allow_descriptors()
    loop = Loop()
    record = Record(Path(path))
    groups = Groups(name, record.groups)
    leftovers = groups.end_leftovers()
    record.groups = groups.place

    over: list[bool] = []
    executives = Executives(
        loop,
        Path(path),
        lambda request: guard.handle(request),
        lambda: guard.executive_came(),
        lambda: guard.executive_gone(),
    )
    guard = Guard(loop, groups, record, executives.send)
    executives.take(socket.socket(fileno=int(descriptor)))

    def arrived(numbers: bytes) -> None:
        if signal.SIGTERM in numbers:
            guard.end("the guard was told to end", done=lambda: over.append(True))
        guard.reap()

    catch_signals(loop, (signal.SIGCHLD, signal.SIGTERM), arrived)
    for number in (signal.SIGHUP, signal.SIGINT, signal.SIGQUIT):
        signal.signal(number, signal.SIG_IGN)
    if not groups.place:
        found = "No cgroup can be made here: components' processes are found by their parents."
        executives.send(Notice(found))
    if leftovers:
        executives.send(Notice(f"Processes of an earlier guard were ended: {leftovers}"))
    def give_way() -> None:
        """An executive that does not know of us, as older ones, has started a guard of its own."""
        if record.is_wanted:
            guard.end("another guard takes its place", done=lambda: over.append(True))
        else:
            loop.call_later(LOOK_AGAIN, give_way)

    give_way()
    guard.end("the guard has started")
    while not over and (executives.connected or guard.works):
        loop.turn()
    executives.close()
    groups.remove()
    if record.is_empty:
        record.remove()


def _fork_from_parent(descriptor: int, record: Path) -> None:
    """Only the child comes back."""
    parent, executive = os.getpid(), os.getppid()
    pid = os.fork()
    if not pid:
        end_with_parent(parent, signal.SIGTERM)
        return
    os.close(descriptor)
    # SIGTERM: end all in order.  SIGQUIT: it does not answer any more.
    signal.signal(signal.SIGTERM, lambda *_: send_signal(pid, signal.SIGTERM))
    signal.signal(signal.SIGQUIT, lambda *_: send_signal(pid, signal.SIGKILL))
    for number in (signal.SIGHUP, signal.SIGINT):
        signal.signal(number, signal.SIG_IGN)
    status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
    for number in (signal.SIGTERM, signal.SIGQUIT):
        signal.signal(number, signal.SIG_IGN)  # its id may be another's by now
    if status:
        end_children()
        if os.getppid() != executive:  # else it starts the next guard at once
            end_abandoned(record)
    os._exit(bool(status))


def _allow_descriptors() -> None:
    """Each program takes some; containers allow 1024 unless one asks for more."""
    with suppress(OSError, ValueError):
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


if __name__ == "__main__":
    main()
