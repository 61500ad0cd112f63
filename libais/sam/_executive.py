"""The SAM supervisor's connections to the daemon: its cmap keys, quorum tracking and the ring's state."""

from __future__ import annotations

import contextlib
import time
from enum import StrEnum

from aisexec_ipc import deadline
from aisexec_ipc._cleanup import Override
from aisexec_ipc.waiting import ThreadWaiter, original
from libais import cmap, quorum
from libais._common.types import Dispatch
from libais.errors import CsException, LibraryError, TryAgainError

ANSWER_TIMEOUT = 1.0
"""Seconds after which a daemon that does not answer counts as paused."""


class _BlockingWaiter(ThreadWaiter):
    """Never enters gevent's hub, which would run the program's greenlets in the supervisor."""

    def sleep(self, seconds: float) -> None:
        original(time, "sleep")(seconds)


def has_ring_stood_still(seconds: float) -> bool:
    """Return True if calls may have waited for the cluster during the last `seconds`."""
    try:
        with (
            Override(deadline.current, None),  # the supervisor never leaves a `libais.timeout` block
            deadline.Deadline(ANSWER_TIMEOUT),
            cmap.Handle(cmap.Map.STATS, waiter=_BlockingWaiter()) as statistics,
        ):
            return statistics.get_uint64("stats.srp.time_since_standstill") < seconds * 1000
    except (TryAgainError, deadline.Expired):  # the daemon is synchronising, or is paused
        return True
    except CsException:  # no daemon runs, or it is corosync, or this user has no access
        return False


class State(StrEnum):
    """The values of the cmap key `state`, which the daemon's mon and wd services read."""

    STOPPED = "stopped"
    RUNNING = "running"
    WAITING = "waiting for quorum"
    FAILED = "failed"


class Keys:
    """The cmap keys `resources.process.<pid>.*`, where pid is the supervisor's process id.

    recovery: "quit" or "restart".  period: the heartbeat interval in milliseconds.
    The keys are created again after a restart of the daemon.
    """

    def __init__(self, pid: int, recovery: str, period: int) -> None:
        self._prefix = f"resources.process.{pid}."
        self._recovery = recovery
        self._period = period
        self._state = State.STOPPED
        self._handle: cmap.Handle | None = None

    def set_state(self, state: State) -> None:
        """Set the key `state`.  Raises CsException."""
        self._state = state
        try:
            self._open().set_string(f"{self._prefix}state", state.value)
        except LibraryError:
            # The daemon may have restarted, so reconnect once.
            self._drop()
            self._open().set_string(f"{self._prefix}state", state.value)

    def updated(self) -> None:
        """Set the key `last_updated` to the current time, ignoring errors."""
        try:
            self._open().set_uint64(f"{self._prefix}last_updated", time.monotonic_ns())
        except LibraryError:
            self._drop()
        except CsException:
            pass

    def remove(self) -> None:
        """Delete all the keys, ignoring errors."""
        with contextlib.suppress(CsException), self._open() as handle:
            for entry in handle.iteration(self._prefix):
                handle.delete(entry.key)

    def _open(self) -> cmap.Handle:
        if self._handle is None:
            handle = cmap.Handle()
            try:
                handle.set_string(f"{self._prefix}recovery", self._recovery)
                handle.set_uint64(f"{self._prefix}poll_period", self._period)
                handle.set_string(f"{self._prefix}state", self._state.value)
            except BaseException:
                handle.close()
                raise
            self._handle = handle
        return self._handle

    def _drop(self) -> None:
        if self._handle is not None:
            self._handle.close()
            self._handle = None


class Quorum:
    """Tracks whether this node is quorate.  The constructor raises CsException if it cannot connect."""

    def __init__(self) -> None:
        self.quorate = False
        self._handle: quorum.Handle | None = None
        self.open()

    def open(self) -> None:
        """Connect if necessary, and wait for the first quorum notification."""
        if self._handle is not None:
            return
        handle = quorum.Handle(notify=self._notify, model=quorum.QuorumModel.V0)
        try:
            handle.trackstart(quorum.Track.CHANGES)
            handle.dispatch(Dispatch.ONE)
        except BaseException:
            handle.close()
            raise
        self._handle = handle

    def _notify(self, _: quorum.Handle, change: quorum.QuorumChange) -> None:
        self.quorate = change.quorate

    def fileno(self) -> int | None:
        """Return a descriptor that is readable when a notification is pending, or None if disconnected."""
        return None if self._handle is None else self._handle.fileno()

    def refresh(self) -> None:
        """Process pending notifications.  If the daemon has exited, the node counts as not quorate."""
        if self._handle is None:
            return
        try:
            self._handle.dispatch(Dispatch.ALL)
        except CsException:
            self.close()

    def close(self) -> None:
        """Disconnect.  The node then counts as not quorate."""
        self.quorate = False
        if self._handle is not None:
            self._handle.close()
            self._handle = None
