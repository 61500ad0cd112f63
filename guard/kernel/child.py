"""Fork the guard's children. A program gets neither its priority, nor its limits and OOM protection."""

from __future__ import annotations

import json
import os
import resource
import signal
import struct
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache
from itertools import pairwise
from typing import Final, NoReturn

from aisexec_guard._linux import PR_SET_CHILD_SUBREAPER, PR_SET_PDEATHSIG, close_range, memfd_create, prctl
from aisexec_guard.core.effects import Spawn
from aisexec_guard.environment import inherited_by, is_agent
from aisexec_guard.kernel import cgroups
from aisexec_guard.kernel.accounts import Accounts
from aisexec_guard.kernel.identity import NotPreparedError, apply_identity
from aisexec_guard.kernel.scripts import execute
from aisexec_guard.launch import is_launch_of

LIMITS: Final = {
    resource.RLIMIT_NOFILE: (1024, 524288),
    resource.RLIMIT_MEMLOCK: (8 << 20, 8 << 20),
    resource.RLIMIT_RTPRIO: (0, 0),
    resource.RLIMIT_NICE: (0, 0),
}
"""systemd's default soft and hard limits for the resources whose limits the executive's unit raises."""

AGENT_DIRECTORY: Final = "/run/resource-agents"
"""OCF agents keep their state files here, and expect the cluster manager to create it."""

DESCRIPTORS_MAX: Final = 2**31 - 1
SHIM: Final = os.path.join(os.path.dirname(__file__), "shim")
STATUS: Final = struct.Struct("ii")
"""A pid, and its exit status or the negated number of its fatal signal."""
_ALL_SIGNALS: Final = signal.valid_signals()


def adopt_orphans() -> None:
    """Make this process a subreaper, so that orphaned descendants become its children instead of init's."""
    with suppress(OSError):  # QEMU's user mode refuses it
        prctl(PR_SET_CHILD_SUBREAPER, 1)


def set_parent_death_signal(parent: int, number: int = signal.SIGKILL) -> None:
    """Have the kernel signal this process when its parent dies. Raises ProcessLookupError if it is dead."""
    prctl(PR_SET_PDEATHSIG, number)
    if os.getppid() != parent:
        raise ProcessLookupError


def open_shim() -> int:
    """Open the program of shim.c, so that a later upgrade or removal of its file does not matter."""
    return os.open(SHIM, os.O_RDONLY)


def start_child(
    effect: Spawn, accounts: Accounts, cgroup: str, output: int, shim: int, lock: int
) -> tuple[int, int, int]:
    """Fork a shim, which forks the program and keeps `lock` open. Raises OSError.

    Return the shim's pid and two pipes. The first delivers an error text if the program cannot be executed,
    and is closed empty otherwise. The second delivers a STATUS that names the program, and one for each exit.
    """
    if not effect.argv:
        raise OSError(0, "the command is empty")
    guard, pipes = os.getpid(), [*os.pipe()]
    try:
        pipes += os.pipe()
        if not (pid := _fork()):
            _exec_shim(effect, accounts, cgroup, guard, (output, pipes[1], pipes[3], shim, lock))
    except OSError:
        for fd in pipes:
            os.close(fd)
        raise
    os.close(pipes[1])
    os.close(pipes[3])
    return pid, pipes[0], pipes[2]


def start_helper(work: Callable[[Callable[[object], None]], object]) -> tuple[int, int]:
    """Run a function in a child. Return its pid, and a pipe with lines of JSON. Raises OSError.

    The last line is the function's result. It can send earlier ones by calling its argument.
    """
    guard, (result, report) = os.getpid(), os.pipe()

    def send(value: object) -> None:
        os.write(report, json.dumps(value).encode() + b"\n")

    try:
        if not (pid := _fork()):
            try:
                close_descriptors(report)
                set_parent_death_signal(guard)
                send(work(send))
            except BaseException as error:
                os.write(report, repr(error).encode("utf-8", "replace"))
            finally:
                os._exit(0)
    except OSError:
        os.close(result)
        raise
    finally:
        os.close(report)
    return pid, result


def _fork() -> int:
    """Fork a child with all signals blocked, because the guard's handlers would wake the guard."""
    _changed_signals()  # fill the cache once, not in every child
    mask = signal.pthread_sigmask(signal.SIG_BLOCK, _ALL_SIGNALS)
    pid = -1
    try:
        pid = os.fork()
    finally:
        if pid:
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)
    return pid


def _exec_shim(
    effect: Spawn, accounts: Accounts, cgroup: str, guard: int, descriptors: Sequence[int]
) -> NoReturn:
    output, errors, statuses, shim, lock = descriptors
    try:
        close_descriptors(*descriptors)
        adopt_orphans()  # this survives the exec
        parent = os.getpid()
        if not (program := os.fork()):
            _exec_program(effect, accounts, cgroup, output, errors, parent)
        os.write(statuses, STATUS.pack(program, 0))
        null = os.open(os.devnull, os.O_RDWR)
        for target in (0, 1, 2):
            os.dup2(null, target)
        for fd in (statuses, shim, lock):  # QEMU's user mode opens the shim again after the exec
            if fd >= 0:
                os.set_inheritable(fd, True)
        argv = ["aisexec-shim", str(guard), str(statuses)]
        os.execve(shim, argv, {})
    except BaseException as error:
        os.write(errors, f"aisexec-shim cannot be started: {error}".encode("utf-8", "replace"))
    finally:
        os._exit(127)


def _exec_program(
    effect: Spawn, accounts: Accounts, cgroup: str, output: int, report: int, shim: int
) -> NoReturn:
    argv, identity = effect.argv, effect.identity
    try:
        for target in (1, 2):
            os.dup2(output, target)
        close_descriptors(report)
        os.setsid()
        _reset_signals()
        cgroups.enter(cgroup)
        reset_scheduling()
        _reset_privileges()
        os.dup2(input_file(identity.input), 0)
        os.umask(0o022)
        if "OCF_ROOT" in effect.env:
            with suppress(OSError):  # it exists, or the guard is unprivileged
                os.mkdir(AGENT_DIRECTORY, 0o1755)
        own = apply_identity(identity, accounts)
        set_parent_death_signal(shim)  # must follow the change of user, which clears the parent-death signal
        inherited = inherited_by(effect.component, effect.env)
        env = {**inherited, **own, **effect.env}
        if is_launch_of("stopper", argv) or is_launch_of("notifier", argv):
            env |= accounts.as_environment()
        if is_agent(effect.component, effect.env):
            # An agent's success proves a stop or a fence, so the guard does not guess its interpreter.
            os.execvpe(argv[0], list(argv), env)
        execute(argv, env)
    except NotPreparedError as error:
        os.write(report, str(error).encode("utf-8", "replace"))
    except OSError as error:
        os.write(report, describe_exec_error(argv[0], error).encode("utf-8", "replace"))
    except BaseException as error:
        os.write(report, repr(error).encode("utf-8", "replace"))
    finally:
        os._exit(127)


def close_descriptors(*keep: int) -> None:
    """Close all descriptors from 3 on, except those in `keep`. They may lie above the process's limit.

    os.closerange would try each of two billion numbers if Python or the kernel lacks close_range(2).
    """
    try:
        for before, after in pairwise(sorted({2, *(fd for fd in keep if fd > 2), DESCRIPTORS_MAX + 1})):
            if after > before + 1:
                close_range(before + 1, after - 1)
    except OSError:
        for fd in map(int, os.listdir("/proc/self/fd")):
            if fd >= 3 and fd not in keep:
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
    with suppress(OSError):  # a sandbox may refuse only the first call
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
