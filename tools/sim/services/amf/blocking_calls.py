"""Makes a simulated component single-threaded: it handles no callback while its call waits."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any, Final

from aisexec_ipc.layouts import ckpt, lck
from aisexec_tools.sim.programs.program import Program, Recorder
from aisexec_tools.sim.services.ckpt.program import FOREVER, CkptProgram
from aisexec_tools.sim.services.lck.program import LckProgram

BLOCKS: Final = "blocks"
"""The injected behaviour of components that write a checkpoint before each callback."""

LOCKS: Final = "locks"
"""The injected behaviour of components that take and release a lock before each callback."""

LOCK: Final = "components"
LOCK_TIMEOUT: Final = "300"

CHECKPOINT: Final = "components"
"""The name of the checkpoint, which `ckpt.durable` can list."""

PID_OFFSET: Final = 500_000
"""A simulated process has one connection, so the blocking client gets a process id of its own."""


class BlockingCalls:
    """One component's client of checkpoints or of locks. It connects at the first call."""

    def __init__(self, recorder: Recorder, nodeid: int, pid: int) -> None:
        self._recorder = recorder
        self._nodeid = nodeid
        self._pid = pid + PID_OFFSET
        self._client: CkptProgram | LckProgram | None = None
        self._callbacks: deque[Callable[[], None]] = deque()
        """The callbacks that wait for the running call."""

    @property
    def is_blocked(self) -> bool:
        """True while a call waits for its answer."""
        return bool(self._callbacks)

    def call_then(self, callback: Callable[[], None], *, locks: bool) -> None:
        """Run a callback after the running call, or after a new one. The first call chooses the service."""
        was_blocked = self.is_blocked
        self._callbacks.append(callback)
        if was_blocked:
            return
        if self._client is None:
            service = lck.SERVICE_NAME if locks else ckpt.SERVICE_NAME
            self._recorder.connect(self._nodeid, self._pid, service, self._open)
        elif isinstance(self._client, LckProgram):
            self._client.want_lock("exclusive", LOCK_TIMEOUT)
        else:
            self._client.want_retain(FOREVER)

    def _open(self, client: Program) -> None:
        assert isinstance(client, CkptProgram | LckProgram)
        self._client = client
        client.then = self._on_answered
        if isinstance(client, LckProgram):
            client.want_open(LOCK)
        else:
            client.want_open(CHECKPOINT, FOREVER)

    def _on_answered(self, result: tuple[Any, ...]) -> None:
        if isinstance(self._client, LckProgram) and result:  # only a lock call has a result
            self._client.want_unlock()
            return
        while self._callbacks:
            self._callbacks.popleft()()
