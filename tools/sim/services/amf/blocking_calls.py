"""Makes a simulated component single-threaded: it handles no callback while its checkpoint write waits."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Any, Final

from aisexec_ipc.layouts import ckpt
from aisexec_tools.sim.programs.program import Program, Recorder
from aisexec_tools.sim.services.ckpt.program import FOREVER, CkptProgram

BLOCKS: Final = "blocks"
"""The injected behaviour of components that write a checkpoint before each callback."""

CHECKPOINT: Final = "components"
"""The name of the checkpoint, which `ckpt.durable` can list."""

PID_OFFSET: Final = 500_000
"""A simulated process has one connection, so the checkpoint's client gets a process id of its own."""


class BlockingCalls:
    """One component's checkpoint client. It connects at the first write."""

    def __init__(self, recorder: Recorder, nodeid: int, pid: int) -> None:
        self._recorder = recorder
        self._nodeid = nodeid
        self._pid = pid + PID_OFFSET
        self._client: CkptProgram | None = None
        self._callbacks: deque[Callable[[], None]] = deque()
        """The callbacks that wait for the running call."""

    @property
    def is_blocked(self) -> bool:
        """True while a call waits for its answer."""
        return bool(self._callbacks)

    def write_then(self, callback: Callable[[], None]) -> None:
        """Run a callback after the running call, or after a new one if none is running."""
        was_blocked = self.is_blocked
        self._callbacks.append(callback)
        if was_blocked:
            return
        if self._client is None:
            self._recorder.connect(self._nodeid, self._pid, ckpt.SERVICE_NAME, self._open)
        else:
            self._client.want_retain(FOREVER)

    def _open(self, client: Program) -> None:
        assert isinstance(client, CkptProgram)
        self._client = client
        client.then = self._on_answered
        client.want_open(CHECKPOINT, FOREVER)

    def _on_answered(self, result: tuple[Any, ...]) -> None:
        while self._callbacks:
            self._callbacks.popleft()()
