"""Programs are asked to end, then killed, until nothing is left of them."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Final

from aisexec_guard.loop import Loop
from aisexec_guard.trees import Tree

STUCK_TIME: Final = 10.0
"""Seconds behind SIGKILL after which processes are reported that are still there."""


class Ending:
    """Of some together."""

    def __init__(
        self,
        loop: Loop,
        trees: Sequence[Tree],
        timeout: float,
        done: Callable[[str], object],
        *,
        asked: bool = False,
    ) -> None:
        """done: called once, with what is wrong if they cannot be ended; 0 seconds: killed at once.

        asked: they were asked to end, and only have to be waited for.
        """
        self._left = list(trees)
        self._loop = loop
        self._done = done
        for tree in trees:
            tree.when_empty.append(partial(self._emptied, tree))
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
        self._timer = self._loop.call_later(STUCK_TIME, self._stuck)
        for tree in list(self._left):
            tree.kill()

    def _emptied(self, tree: Tree) -> None:
        self._left.remove(tree)
        if not self._left:
            self._timer.cancel()
            self._finish("")

    def _stuck(self) -> None:
        processes = [f"{pid} ({_name(pid)})" for tree in self._left for pid in tree.pids()]
        self._finish(f"killed, but the kernel does not let go of: {' '.join(processes)}")

    def _finish(self, problem: str) -> None:
        done, self._done = self._done, lambda text: None
        done(problem)


def _name(pid: int) -> str:
    with suppress(OSError):
        return Path(f"/proc/{pid}/comm").read_text("utf-8", "replace").strip()
    return "?"
