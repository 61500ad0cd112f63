"""File systems that are mounted here for services, and by nobody else.

Others may mount them when our lease is over and a second has passed.  What cannot be unmounted by then is
shut down: the kernel writes nothing to it any more, as if the power had failed, whoever still uses it.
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

from aisexec_guard.loop import Loop, Timer, now
from aisexec_guard.mount_table import Entry, entries, entry_at, holders, users
from aisexec_guard.processes import send_signal
from aisexec_guard.protocol import Mount, Unmount
from aisexec_guard.record import MountPoint, Record

SHUT_DOWN_DELAY: Final = 0.5
"""Seconds behind the end of the lease."""
TRY_AGAIN: Final = 0.2
"""Seconds until what is in use is unmounted once more, when everything has to end ..."""
TELL_AGAIN: Final = 10.0
"""... and until it is said again who uses it."""

UNMOUNT: Final = 'sync -f "$0"; exec umount "$0"'
"""While it is written back it is still there, and can be shut down."""

SHUT_DOWN: Final = """\
import fcntl, os, struct, sys
fcntl.ioctl(os.open(sys.argv[1], os.O_RDONLY | os.O_DIRECTORY), 0x8004587D, struct.pack("I", 2))
"""
"""FS_IOC_SHUTDOWN with FS_SHUTDOWN_FLAGS_NOLOGFLUSH, see linux/fs.h: in a process that may have to wait."""

FSTAB: Final = ", and write noauto where /etc/fstab has it"

PLACES: Final = {
    "UUID": "/dev/disk/by-uuid", "LABEL": "/dev/disk/by-label",
    "PARTUUID": "/dev/disk/by-partuuid", "PARTLABEL": "/dev/disk/by-partlabel",
}  # fmt: skip
"""Where udev has what fstab(5) names in other ways."""

Answer = Callable[[str], object]
"""With what is wrong, or nothing."""
Run = Callable[[Sequence[str], Callable[[int, str], object]], object]
"""A command that takes as long as it takes; then its exit status and output."""


class Mounts:
    """By their directories."""

    def __init__(
        self,
        loop: Loop,
        record: Record,
        save: Callable[[], object],
        run: Run,
        tell: Callable[[str], object],
    ) -> None:
        """save: the record.  tell: somebody who reads the log."""
        self._loop = loop
        self._record = record
        self._save = save
        self._run = run
        self._tell = tell
        self._busy: set[str] = set()
        """Directories that a command is at work on."""
        self._dead: set[str] = set()
        """Nothing is written there any more."""
        self._waiting: list[Callable[[], object]] = []
        """Called when nothing is mounted."""
        self._tell_at = 0.0
        self._expiry = loop.call_at(record.lease + SHUT_DOWN_DELAY, self._shut_down_all)

    def renew(self, until: float) -> None:
        """The lease.  The next guard has to know it, too."""
        self._record.lease = until
        if self._record.mounts:
            self._save()
        self._expiry.cancel()
        self._expiry = self._loop.call_at(until + SHUT_DOWN_DELAY, self._shut_down_all)

    def mount(self, request: Mount, answer: Answer) -> None:
        """Unless it is mounted by somebody else."""
        directory = os.path.realpath(request.directory)
        if self._point(directory) is not None and directory not in self._busy and entry_at(directory):
            answer("")
            return
        if problem := _obstacle(request.device, directory):
            answer(problem)
            return
        self._record.mounts.append(MountPoint(directory, request.device))
        self._save()
        self._dead.discard(directory)
        answer, timer = self._in_time(answer, request.timeout, f"{directory} is not mounted yet")

        def done(status: int, output: str) -> None:
            timer.cancel()
            self._busy.discard(directory)
            if status and not entry_at(directory):
                self._forget(directory)
            answer(output.strip() or f"mount ended with status {status}" if status else "")

        self._busy.add(directory)
        kind = ["-t", request.type] if request.type else []
        options = ["-o", request.options] if request.options else []
        self._run(["mount", *kind, *options, request.device, directory], done)

    def unmount(self, request: Unmount, answer: Answer) -> None:
        """What is not ours stays."""
        directory = os.path.realpath(request.directory)
        late = f"{directory} is still being written to its disk"
        answer, timer = self._in_time(answer, request.timeout, late)

        def done(output: str) -> None:
            timer.cancel()
            answer(output and self._why(directory, output))

        self._undo(directory, done)

    def end(self, done: Callable[[], object]) -> None:
        """All of them, the last one first: it may be mounted in another."""
        self._waiting.append(done)
        if len(self._waiting) == 1:
            self._end_last()

    def _end_last(self) -> None:
        if self._record.mounts:
            directory = self._record.mounts[-1].directory
            self._undo(directory, partial(self._tried, directory))
            return
        waiting, self._waiting = self._waiting, []
        for done in waiting:
            done()

    def _tried(self, directory: str, output: str) -> None:
        if output and now() >= self._tell_at:
            self._tell_at = now() + TELL_AGAIN
            self._tell(f"{self._why(directory, output)}; others wait until it is unmounted here")
        self._loop.call_later(TRY_AGAIN if output else 0.0, self._end_last)

    # One of them.

    def _point(self, directory: str) -> MountPoint | None:
        return next((one for one in self._record.mounts if one.directory == directory), None)

    def _forget(self, directory: str) -> None:
        self._record.mounts = [one for one in self._record.mounts if one.directory != directory]
        self._save()

    def _in_time(self, answer: Answer, seconds: float, otherwise: str) -> tuple[Answer, Timer]:
        """Answered once: the command may go on for longer."""
        answers = [answer]

        def once(problem: str) -> None:
            if answers:
                answers.pop()(problem)

        return once, self._loop.call_later(seconds, lambda: once(f"{otherwise} after {seconds:g} s"))

    def _undo(self, directory: str, done: Answer) -> None:
        """done: with what umount says, if it is still there."""
        point = self._point(directory)
        if directory in self._busy:
            self._loop.call_later(TRY_AGAIN, partial(self._undo, directory, done))
        elif point is None:
            done("")
        elif entry_at(directory) is None:
            if directory in self._dead or not _is_held(point.device):
                self._forget(directory)
                done("")
            else:
                done("it is still mounted elsewhere")
        else:

            def ended(status: int, output: str) -> None:
                self._busy.discard(directory)
                if status:
                    done(output or f"umount ended with status {status}")
                else:
                    self._undo(directory, done)  # there may be another one below

            self._busy.add(directory)
            dead = directory in self._dead
            self._run(["umount", "-l", directory] if dead else ["/bin/sh", "-c", UNMOUNT, directory], ended)

    def _why(self, directory: str, output: str) -> str:
        """It cannot be unmounted."""
        point = self._point(directory)
        using = users(directory)
        if not using and point is not None:
            using = holders(_number(point.device))
        if using:
            return f"{directory} is used by {', '.join(f'{name} (process {pid})' for pid, name in using)}"
        inner = [one.directory for one in entries() if one.directory.startswith(f"{directory}/")]
        return f"{inner[-1]} is mounted in {directory}" if inner else output.strip()

    # When others may have it.

    def _shut_down_all(self) -> None:
        for point in self._record.mounts:
            entry = entry_at(point.directory)
            if entry is not None and point.directory not in self._dead:
                self._shut_down(point, entry)
        if self._record.mounts:
            self._expiry = self._loop.call_later(TRY_AGAIN, self._shut_down_all)

    def _shut_down(self, point: MountPoint, entry: Entry) -> None:
        directory = point.directory
        if not is_own(point, entry):  # of a server, in memory, or part of another
            self._dead.add(directory)
            return

        def done(status: int, output: str) -> None:
            self._busy.discard(key)
            if not status:
                self._dead.add(directory)
                self._tell(f"{directory} could not be unmounted in time, and was shut down")
                return
            for pid, _ in users(directory):
                send_signal(pid, signal.SIGKILL)

        key = f"{directory} "
        if key not in self._busy:
            self._busy.add(key)
            self._run([sys.executable, "-I", "-S", "-c", SHUT_DOWN, directory], done)


def _path(device: str) -> str:
    """As a file, also of UUID=..."""
    kind, _, value = device.partition("=")
    return f"{PLACES[kind]}/{value.strip(chr(34))}" if kind in PLACES else device


def _number(device: str) -> str:
    """As the kernel's table of mounts has it: 8:1; empty for what is no disk."""
    with suppress(OSError):
        status = os.stat(_path(device))
        if stat.S_ISBLK(status.st_mode):
            return f"{os.major(status.st_rdev)}:{os.minor(status.st_rdev)}"
    return ""


def _obstacle(device: str, directory: str) -> str:
    """Why it must not be mounted, or nothing."""
    if (entry := entry_at(directory)) is not None:
        return f"{directory} is mounted already, from {entry.source}: unmount it{FSTAB}"
    number = _number(device)
    for entry in entries():
        if number == entry.number:
            return f"{device} is mounted already, on {entry.directory}: unmount it{FSTAB}"
    if _is_held(device):
        using = [f"{name} (process {pid})" for pid, name in holders(number)]
        return f"{device} is in use: {', '.join(using) or 'by the kernel'}"
    return ""


def _is_held(device: str) -> bool:
    """By a mount that we do not see, as those of a container."""
    if not _number(device):
        return False
    try:
        os.close(os.open(_path(device), os.O_RDONLY | os.O_EXCL))
    except OSError as error:
        return error.errno == errno.EBUSY
    return False


def is_own(point: MountPoint, entry: Entry) -> bool:
    """A disk that only this mount uses: one that has others' files, too, must not be shut down."""
    if _number(point.device):
        return True
    alike = [one for one in entries() if one.number == entry.number]
    return entry.source.startswith("/dev/loop") and len(alike) == 1
