"""Stop process trees with SIGTERM, and with SIGKILL after a timeout."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from aisexec_guard.loop import Loop
from aisexec_guard.trees import Tree

STUCK_TIMEOUT: Final = 10.0
"""Seconds after SIGKILL at which the surviving processes are reported as stuck."""


class Termination:
    """The termination of several process trees, with one timeout and one completion callback."""

    def __init__(
        self,
        loop: Loop,
        trees: Sequence[Tree],
        timeout: float,
        done: Callable[[str], object],
        *,
        asked: bool = False,
    ) -> None:
        """Start terminating the trees. A timeout of 0 kills them at once.

        `done` is called once, with an error text or "". `asked` skips SIGTERM, for processes that have
        already been asked to stop in another way.
        """
        self._remaining = list(trees)
        self._loop = loop
        self._done = done
        for tree in trees:
            tree.when_empty.append(partial(self._on_empty, tree))
        if not trees:
            done("")
            return
        if timeout <= 0:
            self._kill()
            return
        for tree in () if asked else trees:
            tree.terminate()
        self._timer = loop.call_later(timeout, self._kill)

    def _kill(self) -> None:
        self._timer = self._loop.call_later(STUCK_TIMEOUT, self._on_stuck)
        for tree in list(self._remaining):
            tree.kill()

    def _on_empty(self, tree: Tree) -> None:
        self._remaining.remove(tree)
        if not self._remaining:
            self._timer.cancel()
            self._finish("")

    def _on_stuck(self) -> None:
        processes = [f"{pid} ({_name(pid)})" for tree in self._remaining for pid in tree.pids()]
        self._finish(f"processes are stuck in the kernel after SIGKILL: {' '.join(processes)}")

    def _finish(self, problem: str) -> None:
        done, self._done = self._done, lambda text: None
        done(problem)


def _name(pid: int) -> str:
    with suppress(OSError):
        return Path(f"/proc/{pid}/comm").read_text("utf-8", "replace").strip()
    return "?"
