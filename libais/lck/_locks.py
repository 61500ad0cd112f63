"""The locks that a program holds: whether they are lost, and how they are released."""

from __future__ import annotations

import contextlib
from collections.abc import Awaitable, Callable
from types import TracebackType
from typing import NamedTuple, Self

import libais
from aisexec_ipc import deadline
from aisexec_ipc._cleanup import on_failure
from libais._common.changes import change, unchecked
from libais._common.finalizers import cannot_await, postponable_ending, postponed
from libais._common.held_locks import Group, held_locks
from libais._common.sa_types import Name, decode, encode
from libais._common.threads import threaded, to_completion
from libais.errors import FORKED, CsException, LockLostError, NoSpaceError, with_builtin
from libais.lck._types import Mode
from libais.lck._watch import Watch


class Lost(NamedTuple):
    """An event that reports a lost lock.  Another program may now hold it."""

    lock: Lock | None
    """The lost lock, or None if it has since been released."""


class Lock:
    """A granted lock, returned by `Handle.exclusive` and `Handle.shared`.

    A `with` block releases it.  If it is lost, the block then raises LockLostError, unless another exception
    is leaving it, or the program has learned of the loss from `lost`, `check` or a LockLostError.
    The tasks and `to_thread` calls that start in the block count as holders until the release.
    """

    def __init__(
        self, handle: libais.lck.Handle, id: int, resource: int, name: bytes, mode: Mode, number: int
    ) -> None:
        self.name = name
        self.mode = mode
        self.number = number
        """The fencing token.  It is higher than that of every lock granted earlier, on any node.

        It can repeat or decrease in two cases.  A partition takes over, but none of its aisexec nodes was in
        the partition that last granted locks.  Or every node that knew the latest token has lost its state
        directory, or has restarted while that directory's disk was full.
        """
        self.id = id
        """The number that identifies the lock on this connection."""
        self._resource = resource
        """Invariant: while the daemon may have the lock, this is not 0 or the lock is in `_abandoned`."""
        self._handle = handle
        self._owner = 0
        """The thread, greenlet or task that has requested the lock.  See `current_owner`."""
        self._group: Group | None = None
        self._lost = False
        self._is_loss_reported = False
        """True if the program has learned of the loss, or has caused it by closing the connection."""
        self._has_expired = False
        """True if the library has reported the loss, so that the daemon's notice is no further event."""
        self._released = False
        self._needs_unlock = False
        """True if `_release_briefly` has begun a release that `release` must finish."""
        self._watch: Watch | None = None

    @property
    def handle(self) -> libais.lck.Handle:
        """The connection that holds the lock."""
        return self._handle

    @property
    def released(self) -> bool:
        """True after release()."""
        return self._released

    @property
    def lost(self) -> bool:
        """True if the lock is no longer safe to use, or if the daemon has exited.  A lost lock stays lost.

        The program's own clock follows the node's lease.  So this is true before a timeout lets another node
        get the lock, even if the daemon hangs.  A fence, `aisctl node confirm-off` and `aisctl lock release`
        do not wait for that.  If the lease seems to have ended, this waits up to a second for the daemon.
        """
        if is_lost := self._is_lost():
            self._is_loss_reported = True
        return is_lost

    def _is_lost(self) -> bool:
        """Return `lost` to the library.  The program learns nothing from this."""
        while (is_lost := self._peek_lost()) is None:
            self._handle._lease.settle()
        return is_lost

    def _peek_lost(self) -> bool | None:
        """Return `lost` without blocking, or None while the lease is in doubt."""
        if self._lost or self._released:
            return self._lost
        # A node that has rejoined has a new lease, so the notices must be read after the lease.
        is_in_doubt = self._handle._lease.is_in_doubt
        self._handle._poll_lost()
        return None if is_in_doubt and not self._lost else self._lost

    def check(self) -> None:
        """Raise LockLostError if the lock is lost."""
        if self._handle._connection.is_inherited:
            raise LockLostError(f"lock {self.name!r}", advice=FORKED)
        if self.lost:
            raise LockLostError(
                f"lock {self.name!r} is lost: the node was cut off, or its daemon has exited or hangs"
            )

    def fileno(self) -> int:
        """Return a select or poll descriptor that is readable if the lock may be lost. Do not read it.

        The descriptor stays readable once the lock is lost.  The first call opens two descriptors.
        """
        socket = self._handle.fileno()
        with self._handle._dispatch_lock:
            watch = self._watch = self._watch or Watch(socket)
        if self._lost:
            watch.set()
        return watch.fileno()

    def _set_lost(self) -> None:
        held_locks.set_lost(self)
        if self._watch is not None:
            self._watch.set()

    def _disown(self) -> None:
        """Count the lock as released, because the program closes its connection."""
        held_locks.remove(self)
        self._is_loss_reported |= not self._lost

    def _abandon(self) -> None:
        """Leave the release to another thread, because the program will not try again."""
        self._released = True
        self._handle._release_later(self)

    def _give_up(self) -> None:
        """Withdraw the request of a call that has failed.  A daemon that hangs delays this only briefly."""
        with contextlib.suppress(deadline.Expired, CsException), deadline.Deadline(deadline.CLEAN_UP_TIME):
            self.release()

    @postponable_ending
    @on_failure(_abandon)
    def release(self) -> None:
        """Release the lock.  This has no effect if the lock is already released or lost."""
        if not self._released or self._needs_unlock:
            self._released, self._needs_unlock = True, False
            self._handle._release(self)

    @on_failure(_abandon)
    def _release_briefly(self) -> bool:
        """Try to release the lock in an event loop.  Return False if a thread must call `release`."""
        if self._released or (postponed.calls and postponed.last_write(self)):
            return False
        self._released = True
        self._needs_unlock = not self._handle._release_briefly(self)
        return not self._needs_unlock

    async def _release_without_thread(self) -> bool:
        """Try to release the lock by a brief call or in a batch.  Return False as `_release_briefly` does."""
        return self._release_briefly() or (self._needs_unlock and await self._handle._arelease(self))

    async def arelease(self) -> None:
        """Release the lock from asyncio.  It is released even if the task is cancelled meanwhile."""
        if not await self._release_without_thread():
            await to_completion(self.release)

    @on_failure(_abandon)
    def __enter__(self) -> Self:
        held_locks.enter(self)
        return self

    @postponable_ending
    @on_failure(_abandon)
    def __exit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._end_block(kind, self.release)

    async def __aenter__(self) -> Self:
        return self.__enter__()

    async def __aexit__(
        self, kind: type[BaseException] | None, value: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._aend_block(kind, lambda: self.__exit__(kind, value, trace), self.arelease)

    def _end_block(self, leaving: type[BaseException] | None, release: Callable[[], None]) -> None:
        """Release the lock at the end of a `with` block, and report a loss that the program has missed."""
        if leaving is not None:
            release()
            return
        if self._handle._poll_losses():
            self._is_lost()
        try:
            release()
        except (CsException, deadline.Expired):
            self._report_loss()  # a program would retry after a timeout, and take its work for protected
            raise
        self._report_loss()

    async def _aend_block(
        self,
        leaving: type[BaseException] | None,
        end_block: Callable[[], None],
        arelease: Callable[[], Awaitable[None]],
    ) -> None:
        """The asyncio form of `_end_block`.  `end_block` is the blocking form."""
        if cannot_await():
            end_block()
        elif leaving is not None:
            await arelease()
        elif self._handle._poll_losses() or self._lost:  # both can wait for the daemon
            await to_completion(end_block)
        else:
            await arelease()

    def _report_loss(self) -> None:
        if self._lost and not self._is_loss_reported and not self._handle._connection.is_inherited:
            self._is_loss_reported = True
            advice = "another program may have held it meanwhile: acquire it again, and check the data"
            what = f"lock {decode(self.name)!r} was lost during its `with` block"
            raise with_builtin(LockLostError(what, advice=advice))

    def __repr__(self) -> str:
        state = "released" if self._released else "lost" if self._lost else self.mode.name.lower()
        return f"<libais.lck.Lock {self.name!r} {state}>"


class Leadership(Lock):
    """The lock that a leader holds, returned by `Handle.leader`."""

    @change
    def say(self, value: Name) -> None:
        """Publish a new value, which `Handle.who_leads` then returns.  Raises LockLostError."""
        self._handle._check_owner(f"leader {self.name!r}")
        self.check()  # the caller may not be the owner
        self._store(value)

    def _store(self, value: Name) -> None:
        while True:
            try:
                self._handle._leaders().store(self.name, self.number, encode(value))
                return
            except NoSpaceError:
                if not self._handle._evict_dead_leaders():
                    raise

    asay = change(threaded(say))

    def _release_briefly(self) -> bool:
        return False  # deleting the value waits for the ring

    @postponable_ending
    @on_failure(Lock._abandon)
    def release(self) -> None:
        """Step down, so that another program can lead.  A second call has no effect."""
        try:
            if self.number and not self.released and not self._is_lost():  # a request has no number yet
                # A value that stays is ignored, and evicted later.
                with contextlib.suppress(CsException), unchecked():
                    self._handle._leaders().forget_if_quorate(self.name)
        finally:
            super().release()


def give_up(requested: list[Lock]) -> None:
    """Withdraw the requests of a call that has failed."""
    for lock in requested:
        lock._give_up()
