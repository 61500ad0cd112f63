"""The entry point of the guard process, which supervises the services that AMF runs.

The guard survives the executive: kept components run until the lease expires, and a restarted executive
reconnects. The guard's parent only waits. If the guard dies while no executive could start another, the
parent becomes the next guard.

The executive's arguments are the descriptor of a stream socket to it, the name of the node on this machine,
the path of the record file under /run, and its release. An upgrade uses the options in `main`.
"""

from __future__ import annotations

import json
import os
import resource
import signal
import socket
import sys
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final, NoReturn

from aisexec_guard.core.upgrade import CHECK_ARGUMENT
from aisexec_guard.driver import RESUME_ARGUMENT, Driver, set_inheritable
from aisexec_guard.kernel.child import adopt_orphans, set_parent_death_signal
from aisexec_guard.kernel.priority import copy_priority
from aisexec_guard.kernel.processes import read

PROCESS_NAME: Final = "aisexec-guard"
PARENT_ARGUMENT: Final = "--parent"
"""Precedes the arguments of `_supervise`, with which an upgraded parent continues."""
UPGRADED: Final = signal.SIGUSR1
"""Tells the parent that its child has executed a new program."""
PARENT_SIGNALS: Final = (signal.SIGCHLD, signal.SIGTERM, signal.SIGQUIT, UPGRADED)


def main(arguments: Sequence[str] = sys.argv[1:]) -> None:
    with suppress(OSError):
        Path("/proc/self/comm").write_text(PROCESS_NAME)
    set_inheritable([fd for fd in map(int, os.listdir("/proc/self/fd")) if fd > sys.stderr.fileno()], False)
    for number in (signal.SIGHUP, signal.SIGINT):
        signal.signal(number, signal.SIG_IGN)
    if arguments[0] == CHECK_ARGUMENT:
        _check()
    elif arguments[0] == RESUME_ARGUMENT:
        with open(int(arguments[1]), "rb") as file:
            driver = Driver.resume(json.load(file))
        _tell_parent()
        driver.run()
    elif arguments[0] == PARENT_ARGUMENT:
        _supervise(int(arguments[1]), int(arguments[2]), *arguments[3:5])
    else:
        descriptor, name, path, release = arguments
        _fork_from_parent(int(descriptor), name, path)
        _serve(name, path, release, socket.socket(fileno=int(descriptor)))


def _check() -> None:
    _raise_descriptor_limit()
    try:
        Driver.check(json.load(sys.stdin))
    except (OSError, ValueError) as error:
        sys.exit(str(error))
    except (LookupError, TypeError) as error:
        sys.exit(f"the installed guard cannot read the state of the running one ({error!r})")


def _tell_parent() -> None:
    """Have the parent upgrade too. If it has died, init has taken its place, and SIGTERM is pending."""
    parent = os.getppid()
    if signal.SIGTERM not in signal.sigpending():
        os.kill(parent, UPGRADED)


def _serve(name: str, path: str, release: str, executive: socket.socket | None) -> None:
    adopt_orphans()
    copy_priority(os.getpid())  # keeps the priority of the executive's start from shims and helpers
    signal.signal(signal.SIGQUIT, signal.SIG_IGN)
    _raise_descriptor_limit()
    Driver.start(name, Path(path), release, executive).run()


def _raise_descriptor_limit() -> None:
    with suppress(OSError, ValueError):  # each program needs several descriptors, and containers allow 1024
        most = resource.getrlimit(resource.RLIMIT_NOFILE)[1]
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))


def _fork_from_parent(descriptor: int, name: str, path: str) -> None:
    """Fork, and return only in the child."""
    parent, executive = os.getpid(), os.getppid()
    # The parent takes its signals one by one, so none can arrive before it is ready, or during its upgrade.
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, PARENT_SIGNALS)
    if guard := os.fork():
        os.close(descriptor)
        _supervise(guard, executive, name, path)
    signal.signal(signal.SIGQUIT, signal.SIG_IGN)
    signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    set_parent_death_signal(parent, signal.SIGTERM)


def _supervise(guard: int, executive: int, name: str, path: str) -> NoReturn:
    """Wait for the guard. SIGTERM requests a clean stop, and SIGQUIT kills a guard that hangs."""
    while not (ended := os.waitpid(guard, os.WNOHANG))[0]:
        received = signal.sigwaitinfo(PARENT_SIGNALS)
        if received.si_signo == UPGRADED and received.si_pid == guard:
            with suppress(OSError, ValueError):  # the old program still does this job
                argv = [os.fsdecode(word) for word in read(f"/proc/{guard}/cmdline").split(b"\0")]
                own = [PARENT_ARGUMENT, str(guard), str(executive), name, path]
                os.execv(argv[0], [*argv[: argv.index(RESUME_ARGUMENT)], *own])
        elif received.si_signo in (signal.SIGTERM, signal.SIGQUIT):
            os.kill(guard, signal.SIGTERM if received.si_signo == signal.SIGTERM else signal.SIGKILL)
    if ended[1] and os.getppid() != executive:  # the executive that has started us starts the next guard
        _serve(name, path, "", None)
    os._exit(bool(ended[1]))


if __name__ == "__main__":
    main()
