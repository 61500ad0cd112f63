"""File systems that the guard mounts exclusively for services.

Another node may mount them one second after this node's lease expires. A file system that cannot be unmounted
by then is shut down: the kernel stops all writes to it, as in a power failure, even if it is still in use.
"""

from __future__ import annotations

import errno
import os
import signal
import stat
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from aisexec_guard._linux import FS_IOC_SHUTDOWN
from aisexec_guard.loop import Loop, Timer, now
from aisexec_guard.mount_table import Entry, entries, entry_at, holders, users
from aisexec_guard.processes import send_signal
from aisexec_guard.protocol import Mount, Unmount
from aisexec_guard.record import MountPoint, Record

SHUT_DOWN_DELAY: Final = 0.5
"""Seconds after the lease expires at which file systems that are still mounted are shut down."""
RETRY_DELAY: Final = 0.2
"""Seconds between attempts to unmount or shut down a busy file system."""
LOG_INTERVAL: Final = 10.0
"""Seconds between log lines that name the users of a busy file system."""

UNMOUNT: Final = 'sync -f "$0"; exec umount "$0"'
"""The unmount script. It syncs first, so that the mount can still be shut down during writeback."""

SHUT_DOWN: Final = f"""\
import fcntl, os, struct, sys
fd = os.open(sys.argv[1], os.O_RDONLY | os.O_DIRECTORY)
mount = open("/proc/self/fdinfo/%d" % fd, "rb").read().partition(b"mnt_id:")[2].split()[0]
numbers = dict(line.split()[:3:2] for line in open("/proc/self/mountinfo", "rb"))
if numbers.get(mount) != sys.argv[2].encode():
    sys.exit("it is no longer mounted")
fcntl.ioctl(fd, {FS_IOC_SHUTDOWN}, struct.pack("I", 2))
"""
"""A script for FS_IOC_SHUTDOWN with NOLOGFLUSH (linux/fs.h). It runs in a child, as the ioctl may block.

An unmount may finish while the child starts. The directory then belongs to the file system underneath, often
the root, so the script checks what it has opened. It does not use st_dev, which differs by btrfs subvolume.
"""

FSTAB_HINT: Final = ", and add noauto to its entry in /etc/fstab, if any"

TAG_DIRECTORIES: Final = {
    "UUID": "/dev/disk/by-uuid", "LABEL": "/dev/disk/by-label",
    "PARTUUID": "/dev/disk/by-partuuid", "PARTLABEL": "/dev/disk/by-partlabel",
}  # fmt: skip
"""The udev directory for each kind of device tag in fstab(5)."""

ReplyCallback = Callable[[str], object]
"""A completion callback. It receives an error text, or "" on success."""
Run = Callable[[Sequence[str], Callable[[int, str], object]], object]
"""A function that runs a command without a timeout, then calls back with its exit status and output."""


class Mounts:
    """The file systems that the guard has mounted, identified by their mount points."""

    def __init__(
        self,
        loop: Loop,
        record: Record,
        save: Callable[[], object],
        run: Run,
        log: Callable[[str], object],
    ) -> None:
        """`save` writes the record, and `log` sends a line to the executive's log."""
        self._loop = loop
        self._record = record
        self._save = save
        self._run = run
        self._log = log
        self._busy: set[str] = set()
        """The mount points on which a command is running."""
        self._abandoned: set[str] = set()
        """The mount points that were shut down, or cannot be, after the lease expired. They are detached."""
        self._waiting: list[Callable[[], object]] = []
        """Callbacks to run once all file systems are unmounted."""
        self._next_log_time = 0.0
        self._expiry = loop.call_at(record.lease + SHUT_DOWN_DELAY, self._shut_down_all)

    def renew(self, until: float) -> None:
        """Move the shutdown deadline for a renewed lease, and record the lease for the next guard."""
        self._record.lease = until
        if self._record.mounts:
            self._save()
        self._expiry.cancel()
        self._expiry = self._loop.call_at(until + SHUT_DOWN_DELAY, self._shut_down_all)

    def mount(self, request: Mount, answer: ReplyCallback) -> None:
        """Mount a file system, unless its device or mount point is in use outside the guard's control."""
        directory = os.path.realpath(request.directory)
        if self._point(directory) is not None and directory not in self._busy and entry_at(directory):
            answer("")
            return
        if problem := _obstacle(request.device, directory):
            answer(problem)
            return
        self._record.mounts.append(MountPoint(directory, request.device))
        self._save()
        self._abandoned.discard(directory)
        answer, timer = self._with_timeout(answer, request.timeout, f"mounting {directory} timed out")

        def done(status: int, output: str) -> None:
            timer.cancel()
            self._busy.discard(directory)
            if status and not entry_at(directory):
                self._forget(directory)
            answer(output.strip() or f"mount exited with status {status}" if status else "")

        self._busy.add(directory)
        kind = ["-t", request.type] if request.type else []
        options = ["-o", request.options] if request.options else []
        self._run(["mount", *kind, *options, request.device, directory], done)

    def unmount(self, request: Unmount, answer: ReplyCallback) -> None:
        """Unmount a file system if the guard mounted it. Other mounts are left alone."""
        directory = os.path.normpath(request.directory)
        if self._point(directory) is None:  # resolving a mount point blocks while GFS2 waits for a fence
            directory = os.path.realpath(request.directory)
        late = f"flushing and unmounting {directory} timed out"
        answer, timer = self._with_timeout(answer, request.timeout, late)

        def done(output: str) -> None:
            timer.cancel()
            answer(output and self._explain_busy(directory, output))

        self._try_unmount(directory, done)

    def unmount_all(self, done: Callable[[], object]) -> None:
        """Unmount all file systems, in reverse order because they may be nested, then call `done`."""
        self._waiting.append(done)
        if len(self._waiting) == 1:
            self._unmount_last()

    def _unmount_last(self) -> None:
        if self._record.mounts:
            directory = self._record.mounts[-1].directory
            self._try_unmount(directory, partial(self._on_unmount_attempt, directory))
            return
        waiting, self._waiting = self._waiting, []
        for done in waiting:
            done()

    def _on_unmount_attempt(self, directory: str, output: str) -> None:
        if output and now() >= self._next_log_time:
            self._next_log_time = now() + LOG_INTERVAL
            self._log(f"{self._explain_busy(directory, output)}; failover waits until it is unmounted")
        self._loop.call_later(RETRY_DELAY if output else 0.0, self._unmount_last)

    # Single mounts.

    def _point(self, directory: str) -> MountPoint | None:
        return next((one for one in self._record.mounts if one.directory == directory), None)

    def _forget(self, directory: str) -> None:
        self._record.mounts = [one for one in self._record.mounts if one.directory != directory]
        self._save()

    def _with_timeout(self, answer: ReplyCallback, seconds: float, error: str) -> tuple[ReplyCallback, Timer]:
        """Return a callback that answers only once, and a timer that answers with a timeout error."""
        answers = [answer]

        def once(problem: str) -> None:
            if answers:
                answers.pop()(problem)

        return once, self._loop.call_later(seconds, lambda: once(f"{error} after {seconds:g} s"))

    def _try_unmount(self, directory: str, done: ReplyCallback) -> None:
        """Unmount one file system, and call `done` with umount's error output or ""."""
        point = self._point(directory)
        if directory in self._busy:
            self._loop.call_later(RETRY_DELAY, partial(self._try_unmount, directory, done))
        elif point is None:
            done("")
        elif entry_at(directory) is None:
            if directory in self._abandoned or not _is_held(point.device):
                self._forget(directory)
                done("")
            else:
                done("the device is still mounted in another mount namespace")
        else:

            def ended(status: int, output: str) -> None:
                self._busy.discard(directory)
                if status:
                    done(output or f"umount exited with status {status}")
                else:
                    self._try_unmount(directory, done)  # another mount may be stacked underneath

            self._busy.add(directory)
            lazy = directory in self._abandoned
            self._run(["umount", "-l", directory] if lazy else ["/bin/sh", "-c", UNMOUNT, directory], ended)

    def _explain_busy(self, directory: str, output: str) -> str:
        """Return an error text that explains why a file system cannot be unmounted."""
        point = self._point(directory)
        using = users(directory)
        if not using and point is not None:
            using = holders(_number(point.device))
        if using:
            return f"{directory} is used by {', '.join(f'{name} (process {pid})' for pid, name in using)}"
        inner = [one.directory for one in entries() if one.directory.startswith(f"{directory}/")]
        return f"{inner[-1]} is mounted in {directory}" if inner else output.strip()

    # Shutdown after the lease has expired.

    def _shut_down_all(self) -> None:
        for point in self._record.mounts:
            entry = entry_at(point.directory)
            if entry is not None and point.directory not in self._abandoned:
                self._shut_down(point, entry)
        if self._record.mounts:
            self._expiry = self._loop.call_later(RETRY_DELAY, self._shut_down_all)

    def _shut_down(self, point: MountPoint, entry: Entry) -> None:
        directory = point.directory
        if not is_exclusive(point, entry):  # a network, memory or bind mount must not be shut down
            self._abandoned.add(directory)
            return

        def done(status: int, output: str) -> None:
            self._busy.discard(key)
            if not status:
                self._abandoned.add(directory)
                self._log(f"Shut down file system {directory}: the lease expired before it was unmounted")
            elif entry in entries():
                for pid, _ in users(directory):
                    send_signal(pid, signal.SIGKILL)

        key = f"{directory} "
        if key not in self._busy:
            self._busy.add(key)
            self._run(shut_down_command(entry), done)


def shut_down_command(entry: Entry) -> list[str]:
    """Return a command that shuts a file system down, and fails if that is no longer mounted."""
    return [sys.executable, "-I", "-S", "-c", SHUT_DOWN, entry.directory, entry.number]


def _path(device: str) -> str:
    """Return the path of a device, resolving tags such as UUID=."""
    kind, _, value = device.partition("=")
    return f"{TAG_DIRECTORIES[kind]}/{value.strip(chr(34))}" if kind in TAG_DIRECTORIES else device


def _number(device: str) -> str:
    """Return a block device's major and minor number, such as 8:1, or "" if it is not a block device."""
    with suppress(OSError):
        status = os.stat(_path(device))
        if stat.S_ISBLK(status.st_mode):
            return f"{os.major(status.st_rdev)}:{os.minor(status.st_rdev)}"
    return ""


def _obstacle(device: str, directory: str) -> str:
    """Return the reason why the device must not be mounted on the directory, or ""."""
    if (entry := entry_at(directory)) is not None:
        return f"{directory} is already mounted from {entry.source}: unmount it{FSTAB_HINT}"
    number = _number(device)
    for entry in entries():
        if number == entry.number:
            return f"{device} is already mounted on {entry.directory}: unmount it{FSTAB_HINT}"
    if _is_held(device):
        using = [f"{name} (process {pid})" for pid, name in holders(number)]
        return f"{device} is in use: {', '.join(using) or 'by the kernel'}"
    return ""


def _is_held(device: str) -> bool:
    """Return True if a block device is held exclusively, for example by a mount inside a container."""
    if not _number(device):
        return False
    try:
        os.close(os.open(_path(device), os.O_RDONLY | os.O_EXCL))
    except OSError as error:
        return error.errno == errno.EBUSY
    return False


def is_exclusive(point: MountPoint, entry: Entry) -> bool:
    """Return True if only this mount uses the disk, so that shutting it down affects no other files."""
    if _number(point.device):
        return True
    alike = [one for one in entries() if one.number == entry.number]
    return entry.source.startswith("/dev/loop") and len(alike) == 1
