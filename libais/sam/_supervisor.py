"""The SAM supervisor, which monitors its child process and reacts when the child fails.

A stalled ring excuses missed heartbeats, but does not extend the time before SIGKILL.

The supervisor removes its cmap keys when it exits, but leaves the state `failed` for the watchdog. Unlike
libsam's parent, it reconnects after a daemon restart. It then restores the keys at the child's next message,
and checks quorum at the next `start()`.
"""

from __future__ import annotations

import contextlib
import os
import select
import signal
import time
from enum import Enum, auto
from math import inf
from typing import Final

from aisexec_ipc.errors import CsError
from aisexec_ipc.limits import STANDSTILL_MAX
from aisexec_ipc.waiting import original
from libais.errors import CsException
from libais.sam._executive import Keys, Quorum, State, has_ring_stood_still
from libais.sam._pipe import Command, Pipes

GONE: Final = select.POLLHUP | select.POLLERR | select.POLLNVAL


class End(Enum):
    """The outcome of supervising a process."""

    STOPPED = auto()
    """The process exited while monitoring was stopped, which is not a failure."""
    FAILED = auto()
    """The process died while it was monitored, or the supervisor killed it."""
    MARKED_FAILED = auto()
    """The process called `mark_failed`.  It is not restarted, regardless of the policy."""


class Watch:
    """Supervises one child process.

    period: the heartbeat timeout in milliseconds; 0 disables it.
    warn_signal: the signal that is sent before SIGKILL.
    data: the bytes that the process has stored.
    The process can change `warn_signal` and `data`; its successor inherits both.
    """

    def __init__(
        self,
        pid: int,
        pipes: Pipes,
        period: int,
        warn_signal: int,
        data: bytes,
        keys: Keys | None,
        quorum: Quorum | None,
    ) -> None:
        self.warn_signal = warn_signal
        self.data = data
        self._pid = pid
        self._pipes = pipes
        self._period = period
        self._keys = keys
        self._quorum = quorum
        self._watched = False
        self._warned = False
        self._excused_until = -inf
        """Until this time, a missed heartbeat does not count if the ring has stood still."""
        self._end: End | None = None

    def run(self) -> End:
        """Supervise the process until it exits or has been sent SIGKILL."""
        while self._end is None:
            ready = self._poll(select.POLLIN, self._period if self._watched and self._period else None)
            if not ready:
                if not self._may_wait_for_ring():
                    self._escalate()
                continue
            if self._pipes.reading in ready:
                self._take_command()
            if self._quorum is not None and self._quorum.fileno() in ready and self._end is None:
                self._quorum.refresh()
                if self._watched and not self._quorum.quorate:
                    self._escalate()
        return self._end

    def _may_wait_for_ring(self) -> bool:
        """Return True if a blocked call can explain the missed heartbeat. The watchdog makes no exception."""
        return time.monotonic() < self._excused_until and has_ring_stood_still(self._period / 1000)

    def _poll(self, events: int, timeout: int | None) -> dict[int, int]:
        """Return the ready descriptors with their events, or nothing after `timeout` milliseconds."""
        poller = original(select, "poll")()
        poller.register(self._pipes.reading, events)
        quorum = None if self._quorum is None else self._quorum.fileno()
        if quorum is not None:
            poller.register(quorum, select.POLLIN)
        return dict(poller.poll(timeout))

    def _take_command(self) -> None:
        byte = self._pipes.receive(1)
        if not byte:
            self._end = End.FAILED if self._watched else End.STOPPED
            return
        if self._keys is not None:
            self._keys.updated()
        # If the process has exited meanwhile, the next poll detects that.
        with contextlib.suppress(BrokenPipeError):
            self._on_command(byte[0])
        self._excused_until = time.monotonic() + STANDSTILL_MAX

    def _on_command(self, command: int) -> None:
        match command:
            case Command.START:
                self._start()
            case Command.STOP:
                if self._answer_state(State.STOPPED):
                    self._watched = False
            case Command.DATA_STORE:
                data = self._pipes.receive_data()
                if data is not None:
                    self.data = data
                self._pipes.send_number(CsError.LIBRARY if data is None else CsError.OK)
            case Command.WARN_SIGNAL_SET:
                number = self._pipes.receive_number()
                if number is not None:
                    self.warn_signal = number
                self._pipes.send_number(CsError.LIBRARY if number is None else CsError.OK)
            case Command.MARK_FAILED:
                self._kill(signal.SIGKILL)
                self._end = End.MARKED_FAILED

    def _start(self) -> None:
        try:
            present = self._wait_quorate()
        except CsException as error:
            if self._keys is not None:
                with contextlib.suppress(CsException):
                    self._keys.set_state(State.STOPPED)
            self._pipes.send_number(error.code)
            return
        if present and self._answer_state(State.RUNNING):
            self._watched = True

    def _wait_quorate(self) -> bool:
        """Wait until the node is quorate.  Return False if the process exits first."""
        if self._quorum is None:
            return True
        if self._keys is not None:
            self._keys.set_state(State.WAITING)
        self._quorum.open()
        self._quorum.refresh()
        while not self._quorum.quorate:
            # This raises if the daemon has exited, because quorum is then unknown.
            self._quorum.open()
            if self._poll(0, None).get(self._pipes.reading, 0) & GONE:
                return False
            self._quorum.refresh()
        return True

    def _answer_state(self, state: State) -> bool:
        """Publish the state in cmap, send the result to the process, and return whether it succeeded."""
        try:
            if self._keys is not None:
                self._keys.set_state(state)
        except CsException as error:
            self._pipes.send_number(error.code)
            return False
        self._pipes.send_number(CsError.OK)
        return True

    def _escalate(self) -> None:
        """Send the warning signal on the first failure, and SIGKILL on the next."""
        self._excused_until = -inf  # the time until SIGKILL is a stop timeout, which never pauses
        if not self._warned:
            self._warned = True
            self._kill(self.warn_signal)
        else:
            self._kill(signal.SIGKILL)
            self._end = End.FAILED

    def _kill(self, number: int) -> None:
        with contextlib.suppress(ProcessLookupError):
            os.kill(self._pid, number)
