"""Keeps processes stopped, without losing their state, while the lease is in doubt after a pause."""

from __future__ import annotations

import signal
from collections.abc import Callable, Iterable

from aisexec_guard.loop import Loop, Timer, now
from aisexec_guard.processes import send_signal
from aisexec_guard.protocol import AllowPause
from aisexec_guard.trees import Tree


class Freezer:
    """Decides whether an expired lease may still be renewed, and freezes the processes meanwhile."""

    def __init__(self, loop: Loop) -> None:
        self._loop = loop
        self.allowed = AllowPause(0.0)
        self._frozen: dict[int, None] = {}
        """The stopped processes, parents first."""
        self._timeout: Timer | None = None

    @property
    def is_frozen(self) -> bool:
        return self._timeout is not None

    @property
    def deadline(self) -> float:
        """The time until which the executive may renew a lease that the latest pause has let expire."""
        return self._loop.resumed_at + self.allowed.seconds

    def may_freeze(self, *, holds_more: bool) -> bool:
        """Return True if freezing is as safe as stopping.

        `holds_more` is True if the node has a mount, systemd unit or agent's resource, which no signal stops.
        """
        return now() < self.deadline and (self.allowed.is_fenced or not holds_more)

    def freeze(self, trees: Iterable[Tree], on_timeout: Callable[[], object]) -> None:
        """Stop all processes of the trees, and call `on_timeout` at the deadline."""
        assert not self.is_frozen
        self._timeout = self._loop.call_at(self.deadline, on_timeout)
        for tree in trees:
            while running := [pid for pid in tree.pids() if pid not in self._frozen]:  # they may be forking
                for pid in running:
                    self._frozen[pid] = None
                    send_signal(pid, signal.SIGSTOP)

    def thaw(self) -> None:
        """Let the processes continue. Children go first, because su and sudo stop when their child does."""
        for pid in reversed(self._frozen):
            send_signal(pid, signal.SIGCONT)
        self.forget()

    def forget(self) -> None:
        """End the wait without continuing the processes, which the caller kills."""
        self._frozen.clear()
        if self._timeout is not None:
            self._timeout.cancel()
            self._timeout = None
