"""The stop command of corosync-qdevice.service, which keeps the device's vote until the daemon has exited.

That unit is ordered after corosync.service, so systemd stops it first, and a drop-in cannot remove the order.
If the daemon's unit has a stop or restart job too, this command does that job's work early: it waits for the
other units that stop before the daemon, and signals the daemon. The daemon answers with STOPPING=1, from
which point systemd applies the daemon's stop timeout, and finishes the job when the daemon exits.
"""

from __future__ import annotations

import os
import shlex
import signal
import subprocess
import sys
import time
from collections.abc import Mapping
from typing import Final, NamedTuple

from aisexec.exit_limits import (
    DAEMON_ANSWER_TIMEOUT,
    DEVICE_TIMEOUT,
    EXIT_INTERVAL,
    JOB_INTERVAL,
    ORPHAN_TIMEOUT,
)
from aisexec.host.early_priority import raise_priority, raise_weights, restore_weights

DAEMON: Final = "corosync.service"
DEVICE: Final = "corosync-qdevice.service"

SIGNALS: Final[Mapping[str, signal.Signals]] = {"stop": signal.SIGTERM, "restart": signal.SIGRTMIN}
"""The signal that the daemon gets for each type of job that stops a unit, as in etc/corosync.service."""

IDLE_QUERIES_MAX: Final = 10
"""After this many queries in which no other unit is stopping, the remaining jobs wait for the device."""


class Job(NamedTuple):
    """A job of systemd that stops a unit."""

    kind: str
    is_running: bool


class Host:
    """systemd, the processes and the clock. Tests replace it."""

    now = staticmethod(time.monotonic)
    sleep = staticmethod(time.sleep)

    def systemctl(self, *arguments: str) -> str:
        """Return the command's output, which is empty if it has failed."""
        argv = "systemctl", *arguments
        return subprocess.run(argv, stdout=subprocess.PIPE, text=True, errors="replace", check=False).stdout

    def kill(self, pid: int, number: int) -> bool:
        """Send a signal. Return False if the process has gone."""
        assert pid > 1
        try:
            os.kill(pid, number)
        except ProcessLookupError:
            return False
        return True


def stop(host: Host, device: int) -> None:
    """End the device's process, after the daemon if that is about to stop."""
    has_daemon_exited = _stop_daemon(host)
    host.kill(device, signal.SIGTERM)
    host.kill(device, signal.SIGCONT)
    if not _exits(host, device, ORPHAN_TIMEOUT if has_daemon_exited else DEVICE_TIMEOUT):
        host.kill(device, signal.SIGKILL)
        _exits(host, device, ORPHAN_TIMEOUT)
    if has_daemon_exited:
        # corosync-qdevice exits with 1 when its daemon has gone. SuccessExitStatus= would hide real failures.
        host.systemctl("reset-failed", DEVICE)


def _stop_daemon(host: Host) -> bool:
    """Carry out the daemon's stop or restart job, if it has one. Return True if the daemon has exited."""
    job = _await_turn(host)
    pid = int(_daemon_property(host, "MainPID") or 0) if job is not None else 0
    if job is None or not pid:
        return False
    host.kill(pid, SIGNALS[job.kind])
    host.kill(pid, signal.SIGCONT)
    deadline = host.now() + DAEMON_ANSWER_TIMEOUT
    while not _exits(host, pid, JOB_INTERVAL):
        if _daemon_property(host, "ActiveState") == "deactivating":
            return _exits(host, pid, float("inf"))
        if host.now() >= deadline:
            return False
    return True


def _await_turn(host: Host) -> Job | None:
    """Wait for the units that stop before the daemon, such as Pacemaker. Return the daemon's job, if any."""
    earlier = set(shlex.split(_daemon_property(host, "Before")))
    idle_queries = 0
    while True:
        jobs = _stop_jobs(host)
        jobs.pop(DEVICE, None)
        if DAEMON not in jobs or earlier.isdisjoint(jobs):
            return jobs.get(DAEMON)
        # A unit that is ordered between the daemon and the device waits for this command.
        idle_queries = 0 if any(job.is_running for job in jobs.values()) else idle_queries + 1
        if idle_queries >= IDLE_QUERIES_MAX:
            return jobs[DAEMON]
        host.sleep(JOB_INTERVAL)


def _stop_jobs(host: Host) -> dict[str, Job]:
    """Return the stop and restart jobs by unit."""
    jobs = {}
    for line in host.systemctl("list-jobs", "--no-legend", "--full").splitlines():
        match line.split():
            case [_, unit, kind, state] if kind in SIGNALS:
                jobs[unit] = Job(kind, state == "running")
    return jobs


def _daemon_property(host: Host, name: str) -> str:
    return host.systemctl("show", "--value", f"--property={name}", DAEMON).strip()


def _exits(host: Host, pid: int, timeout: float) -> bool:
    """Wait until a process has gone, which implies that systemd has recorded its exit status."""
    deadline = host.now() + timeout
    while host.kill(pid, 0):
        if host.now() >= deadline:
            return False
        host.sleep(EXIT_INTERVAL)
    return True


if __name__ == "__main__" and sys.argv[1:]:  # systemd passes no pid if the device has already exited
    raise_priority()  # as in the daemon's start, because a restart must end within the lease
    raise_weights(DEVICE)
    try:
        stop(Host(), int(sys.argv[1]))
    finally:
        restore_weights()
