"""Start a program without the executive's real-time priority, raised limits and OOM protection."""

from __future__ import annotations

import os
import resource
import signal
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cache
from typing import Final, NoReturn

from aisexec_guard._linux import PR_SET_CHILD_SUBREAPER, PR_SET_PDEATHSIG, close_range, memfd_create, prctl
from aisexec_guard.groups import Group
from aisexec_guard.identity import AS_GUARD, Identity, NotPreparedError, apply_identity

INHERITED_VARIABLES: Final = ("PATH", "HOME", "LANG")
"""Variables that a child inherits from the guard, unless its component sets them."""

LIMITS: Final = {
    resource.RLIMIT_NOFILE: (1024, 524288),
    resource.RLIMIT_MEMLOCK: (8 << 20, 8 << 20),
    resource.RLIMIT_RTPRIO: (0, 0),
    resource.RLIMIT_NICE: (0, 0),
}
"""systemd's default soft and hard limits for the resources whose limits the executive's unit raises."""

DESCRIPTORS_MAX: Final = 2**31 - 1


def adopt_orphans() -> None:
    """Make this process a subreaper, so that orphaned descendants become its children instead of init's."""
    with suppress(OSError):  # QEMU's user mode refuses it
        prctl(PR_SET_CHILD_SUBREAPER, 1)


def set_parent_death_signal(parent: int, number: int = signal.SIGKILL) -> None:
    """Have the kernel signal this process when its parent dies. Raises ProcessLookupError if it is dead."""
    prctl(PR_SET_PDEATHSIG, number)
    if os.getppid() != parent:
        raise ProcessLookupError


def start_child(
    argv: Sequence[str], env: Mapping[str, str], group: Group, output: int, identity: Identity = AS_GUARD
) -> tuple[int, int]:
    """Fork and execute a program. Return its process id and the read end of an error pipe.

    The pipe delivers an error text if the program cannot be executed, and is closed empty otherwise.
    """
    problem, report = os.pipe()
    guard = os.getpid()
    _changed_signals()  # fill the cache once, not in every child
    pid = os.fork()
    if pid == 0:
        _exec_child(argv, env, group, output, report, guard, identity)
    os.close(report)
    group.add(pid)  # the child also joins by itself, but may be killed before it does
    return pid, problem


def _exec_child(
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
        close_descriptors(keep=report)
        os.setsid()
        group.add(os.getpid())
        reset_scheduling()
        _reset_privileges()
        os.dup2(input_file(identity.input), 0)
        os.umask(0o022)
        own = apply_identity(identity)
        set_parent_death_signal(guard)  # must follow the change of user, which clears the parent-death signal
        inherited = {name: os.environ[name] for name in INHERITED_VARIABLES if name in os.environ}
        os.execvpe(argv[0], list(argv), {**inherited, **own, **group.mark, **env})
    except NotPreparedError as error:
        os.write(report, str(error).encode("utf-8", "replace"))
    except OSError as error:
        os.write(report, describe_exec_error(argv[0], error).encode("utf-8", "replace"))
    except BaseException as error:
        os.write(report, repr(error).encode("utf-8", "replace"))
    finally:
        os._exit(127)


def close_descriptors(keep: int) -> None:
    """Close all descriptors from 3 on, except `keep`. They may lie above the process's limit.

    os.closerange would try each of two billion numbers if Python or the kernel lacks close_range(2).
    """
    try:
        if keep > 3:
            close_range(3, keep - 1)
        close_range(max(3, keep + 1), DESCRIPTORS_MAX)
    except OSError:
        for fd in map(int, os.listdir("/proc/self/fd")):
            if fd >= 3 and fd != keep:
                with suppress(OSError):  # the list includes the descriptor through which it was read
                    os.close(fd)


def input_file(text: str) -> int:
    """Return the descriptor of an anonymous file that contains `text`."""
    if not text:
        return os.open(os.devnull, os.O_RDONLY)
    file = memfd_create(b"input")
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
    """Return the signals whose handler is not the default, except those reserved by the C library."""
    usual = (signal.SIG_DFL, None)
    return [number for number in signal.valid_signals() if signal.getsignal(number) not in usual]


def reset_scheduling() -> None:
    """Give this process the normal scheduling policy and priority."""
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


def describe_exec_error(program: str, error: OSError) -> str:
    """Return an error text that explains why a program could not be executed."""
    if isinstance(error, FileNotFoundError) and "/" in program and os.path.exists(program):
        return f"{program} cannot be started: the interpreter in its #! line does not exist"
    return f"{program} cannot be started: {error.strerror}"
