"""Starting a program that inherits nothing of the executive's: it may be real-time, locked and unkillable."""

from __future__ import annotations

import ctypes
import os
import resource
import signal
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cache
from typing import Final, NoReturn

from aisexec_guard.groups import Group
from aisexec_guard.identity import AS_GUARD, Identity, NotPreparedError, take_on

PASSED_ON: Final = ("PATH", "HOME", "LANG")
"""Of the guard's own environment, where the component names none."""

PR_SET_PDEATHSIG: Final = 1
PR_SET_CHILD_SUBREAPER: Final = 36
"""linux/prctl.h"""

LIMITS: Final = {
    resource.RLIMIT_NOFILE: (1024, 524288),
    resource.RLIMIT_MEMLOCK: (8 << 20, 8 << 20),
    resource.RLIMIT_RTPRIO: (0, 0),
    resource.RLIMIT_NICE: (0, 0),
}
"""Soft and hard, as systemd has them for services; those that the executive's unit raises."""

DESCRIPTORS_MAX: Final = 2**31 - 1

_libc = ctypes.CDLL(None, use_errno=True)


def adopt_orphans() -> None:
    """Whose parent ends becomes our child, not init's."""
    _libc.prctl(PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)


def end_with_parent(parent: int, number: int = signal.SIGKILL) -> None:
    """Get that signal if it is killed.  Raises ProcessLookupError when that has happened already."""
    _libc.prctl(PR_SET_PDEATHSIG, number, 0, 0, 0)
    if os.getppid() != parent:
        raise ProcessLookupError


def start_child(
    argv: Sequence[str], env: Mapping[str, str], group: Group, output: int, identity: Identity = AS_GUARD
) -> tuple[int, int]:
    """Its process id, and a pipe that says why it cannot be executed, or is closed when it is."""
    problem, report = os.pipe()
    guard = os.getpid()
    _changed_signals()  # not anew in each child
    pid = os.fork()
    if pid == 0:
        _become(argv, env, group, output, report, guard, identity)
    os.close(report)
    group.add(pid)  # it does so itself, too; but it may be killed before it gets that far
    return pid, problem


def _become(
    argv: Sequence[str],
    env: Mapping[str, str],
    group: Group,
    output: int,
    report: int,
    guard: int,
    identity: Identity,
) -> NoReturn:
    try:
        _reset_signals()
        for target in (1, 2):
            os.dup2(output, target)
        # We may have more open than it is allowed.
        os.closerange(3, report)
        os.closerange(report + 1, DESCRIPTORS_MAX)
        os.setsid()
        group.add(os.getpid())
        reset_scheduling()
        _reset_privileges()
        os.dup2(_readable(identity.input), 0)
        os.umask(0o022)
        own = take_on(identity)
        end_with_parent(guard)  # another user's process forgets what was set before
        passed_on = {name: os.environ[name] for name in PASSED_ON if name in os.environ}
        os.execvpe(argv[0], list(argv), {**passed_on, **own, **group.mark, **env})
    except NotPreparedError as error:
        os.write(report, str(error).encode("utf-8", "replace"))
    except OSError as error:
        os.write(report, why_not(argv[0], error).encode("utf-8", "replace"))
    except BaseException as error:
        os.write(report, repr(error).encode("utf-8", "replace"))
    finally:
        os._exit(127)


def _readable(text: str) -> int:
    """A file with this content, which nobody else sees."""
    if not text:
        return os.open(os.devnull, os.O_RDONLY)
    file = os.memfd_create("input")
    os.write(file, text.encode("utf-8", "surrogateescape"))
    os.lseek(file, 0, os.SEEK_SET)
    return file


def _reset_signals() -> None:
    signal.set_wakeup_fd(-1)
    for number in _changed_signals():
        signal.signal(number, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_SETMASK, ())


@cache
def _changed_signals() -> list[int]:
    """Those that the guard does not treat as usual.  The C library keeps some for itself: None."""
    usual = (signal.SIG_DFL, None)
    return [number for number in signal.valid_signals() if signal.getsignal(number) not in usual]


def reset_scheduling() -> None:
    """Ordinary priority."""
    with suppress(OSError):
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))
        os.setpriority(os.PRIO_PROCESS, 0, 0)


def _reset_privileges() -> None:
    with suppress(OSError), open("/proc/self/oom_score_adj", "w") as file:
        file.write("0")
    for limit, (soft, hard) in LIMITS.items():
        with suppress(OSError, ValueError):
            present = resource.getrlimit(limit)[1]
            if present != resource.RLIM_INFINITY:
                soft, hard = min(soft, present), min(hard, present)
            resource.setrlimit(limit, (soft, hard))


def why_not(program: str, error: OSError) -> str:
    """For whoever wrote the command into amf.conf."""
    if isinstance(error, FileNotFoundError) and "/" in program and os.path.exists(program):
        return f"{program} cannot be started: the interpreter that its first line names does not exist"
    return f"{program} cannot be started: {error.strerror}"
