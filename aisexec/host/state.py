"""Stores the ring id and the highest expected votes in corosync's files in the state directory.

``ringid_<nodeid>`` has eight bytes and ``ev_tracking`` has four. If the ring sequence number went backwards,
other nodes would ignore this node's JOINs as stale, and frames of an old ring could match a new one (Amir
1995, section 5).
"""

from __future__ import annotations

import errno
import os
import struct
from contextlib import suppress
from typing import Final

from aisexec.exit_codes import ExitCode, FatalError
from aisexec.host.number_file import NumberFile
from aisexec.services.base.machine import DiskAge
from aisexec.totem.limits import RING_SEQ_BEGIN_MAX, RING_SEQ_SKIP

JOURNAL_FOLDER: Final = "journal"
"""The journal's directory in the state directory. It may be a link to another disk."""

RING_SEQ_MAX: Final = 2**63 - 1
"""A stored ring sequence number above this means a corrupt file; no ring gets that far."""

DISK_FULL: Final = (errno.ENOSPC, errno.EDQUOT)
"""The errors with which the daemon starts nevertheless, because they pass when the operator frees space."""

RING_ID_PREFIX: Final = "ringid_"

_SEQ = struct.Struct("=Q")  # host byte order, as in corosync's file
_VOTES = struct.Struct("=I")
_MODE: Final = 0o600
_FLAGS: Final = os.O_CLOEXEC | os.O_NONBLOCK
"""O_NONBLOCK keeps a FIFO in the file's place from blocking the start."""


class StateError(FatalError):
    """The state directory or a file in it cannot be used.  `text` says what to do."""


def _reason(error: OSError) -> str:
    return f"{os.strerror(error.errno or 0)} ({error.errno})"


def enter_state_directory(path: str, *, creates: bool = False) -> str:
    """Change to the state directory and return its absolute path. May raise StateError."""
    try:
        if creates:
            os.makedirs(path, 0o750, exist_ok=True)
        os.chdir(path)
        return os.getcwd()
    except OSError as error:
        raise StateError(
            f"Cannot chdir to state directory {path}. {_reason(error)}. Create it (install -d -m 0750"
            f" {path}) or point system.state_dir to an existing directory.",
            ExitCode.DIR_NOT_PRESENT,
        ) from None


class RingIdFile:
    """The stored ring sequence number of one node.

    Its eight bytes are overwritten in place, so the file is never empty or short, and a full disk does not
    matter. There is no fsync, which can take seconds while the ring waits. The number therefore survives a
    crash of the process but perhaps not a power cut. Other nodes then ignore this node's JOINs as stale for
    at most one token timeout. The next test write of the disk syncs the file (`StoredFiles.probe`).

    Views of durable state are ordered by these numbers, so a node with a journal skips those that it may have
    lost in a power cut. It does not skip with a quorum device, where the numbers also measure time
    (aisexec.services.base.newest_quorum).
    """

    def __init__(self, state_dir: str, nodeid: int) -> None:
        self.path = os.path.join(state_dir, f"{RING_ID_PREFIX}{nodeid}")
        self._journal = os.path.join(state_dir, JOURNAL_FOLDER)
        self._marker: str | None = None
        """The file of `mark_new_disk`. Invariant: it is created before the ring id file."""
        self.is_first_start = False
        """True if `mark_new_disk` has created its file, so that no daemon has used this directory before."""
        self.problem: str | None = None
        """Why `load` could not create the file, or None."""
        self.file = NumberFile(self.path, self._write)

    def mark_new_disk(self, name: str) -> bool:
        """Have an empty file created before the ring id file if that is missing. Return True if it is due.

        Call this before `load`. A ring id file without that file then shows an upgrade from a release that
        lacked it, even if the first start on a new disk has crashed.
        """
        marker = os.path.join(os.path.dirname(self.path), name)
        has_ring_id = os.path.exists(self.path)
        age = DiskAge.of(has_ring_id=has_ring_id, has_ledger_file=os.path.exists(marker))
        if not has_ring_id:
            self._marker = marker
            with suppress(OSError):  # `load` reports an unwritable directory
                self._create_marker()
                self.is_first_start = age.is_first_start
        return age.has_new_disk

    def _create_marker(self) -> None:
        if self._marker is not None:
            os.close(os.open(self._marker, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, _MODE))
            self._marker = None

    def load(self, *, has_device: bool = False) -> int:
        """Return the stored number. If the file is missing, short or zero, store and return a random one.

        Other nodes may remember rings that this node represented before it lost the file, and a random start
        avoids reusing their ids. Raise StateError if the file cannot be read or created, or is corrupt.
        A full disk only sets `problem`.
        """
        seq = 0
        try:
            content = self._read()
            seq = _SEQ.unpack_from(content)[0] if len(content) >= _SEQ.size else 0
            if seq:
                seq = max(seq, _SEQ.unpack(self.file.unwritten(_SEQ.size))[0])
            else:
                self.file.forget_copy()  # it belongs to a file that has been removed
                seq = 1 + int.from_bytes(os.urandom(8), "little") % RING_SEQ_BEGIN_MAX
                self._write(_SEQ.pack(seq))
        except OSError as error:
            text = f"Couldn't create ringid file '{self.path}': {_reason(error)}."
            if error.errno not in DISK_FULL:
                advice = "The directory must exist and be writable."
                raise StateError(f"{text} {advice}", ExitCode.STORE_RINGID) from None
            self.problem = f"{text} Starting without it. Free space on the state directory's disk."
        if seq > RING_SEQ_MAX:
            raise StateError(
                f"The ringid file '{self.path}' is corrupt (it contains {seq:#x}): remove it. The node then"
                " starts with a new number and may have to wait one token timeout to join.",
                ExitCode.STORE_RINGID,
            )
        return seq + RING_SEQ_SKIP if not has_device and os.path.isdir(self._journal) else seq

    def store(self, seq: int) -> str | None:
        """Write the number. Return a message for the log if it would not yet survive a crash."""
        return self.file.store(_SEQ.pack(seq))

    def _read(self) -> bytes:
        return _read(self.path, _SEQ.size)

    def _write(self, content: bytes) -> None:
        self._create_marker()
        _write(self.path, content)


class ExpectedVotesFile:
    """The stored highest number of expected votes (quorum.expected_votes_tracking, votequorum(5)).

    Like the ring id, it is overwritten in place without fsync.
    """

    def __init__(self, state_dir: str) -> None:
        self.path = os.path.join(state_dir, "ev_tracking")
        self.file = NumberFile(self.path, lambda content: _write(self.path, content))

    def load(self) -> int:
        """Return the stored number. If the file is missing or short, store and return 0.

        Raise StateError if the file cannot be read or created.
        """
        try:
            content = _read(self.path, _VOTES.size)
            if len(content) < _VOTES.size:
                self.file.forget_copy()
                _write(self.path, _VOTES.pack(0))
                return 0
        except OSError as error:
            if error.errno in DISK_FULL:  # the disk monitor reports it
                return 0
            raise StateError(
                f"Unable to load ev_tracking file '{self.path}': {_reason(error)}. The directory must exist"
                " and be writable.",
                ExitCode.SERVICE_ENGINE_INIT,
            ) from None
        votes: int = max(_VOTES.unpack(content) + _VOTES.unpack(self.file.unwritten(_VOTES.size)))
        return votes

    def store(self, votes: int) -> str | None:
        """Write the number. Return a message for the log if it would not yet survive a crash."""
        return self.file.store(_VOTES.pack(votes))


def sync_directory(path: str) -> None:
    """Make the names in a directory survive a power failure."""
    folder = os.open(path, os.O_RDONLY | os.O_DIRECTORY | os.O_CLOEXEC)
    try:
        os.fsync(folder)
    finally:
        os.close(folder)


def _read(path: str, size: int) -> bytes:
    try:
        fd = os.open(path, os.O_RDONLY | _FLAGS)
    except FileNotFoundError:
        return b""
    try:
        return os.read(fd, size)
    finally:
        os.close(fd)


def _write(path: str, content: bytes) -> None:
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | _FLAGS, _MODE)
    try:
        written = os.pwrite(fd, content, 0)
    finally:
        os.close(fd)
    if written != len(content):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))
