"""A sampling CPU profiler that SIGUSR1 turns on and off.

The second signal writes FILE_NAME to the working directory, which is the state directory. The profiler costs
nothing while it is off. The output is in the folded format of flame graph tools: one line per stack,
`outer;inner;innermost COUNT`, with frames named `module:function`.

A sample is taken after each INTERVAL of CPU time. Python handles signals only between bytecodes, so time in C
or in the kernel is attributed to the calling Python function or, in the event loop, to the next callback.
"""

from __future__ import annotations

import os
import signal
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path
from types import CodeType, FrameType

FILE_NAME = "profile.folded"
INTERVAL = 0.001
"""The seconds of CPU time between samples. The kernel rounds this up to its tick."""
TIME_MAX = 300.0
"""The profiler stops by itself after this many seconds."""
DEPTH_MAX = 64
"""The maximum number of frames recorded for a stack. The innermost are kept."""
STACKS_MAX = 10_000
"""The maximum number of distinct stacks. Samples of further ones count as `other`."""

Frame = tuple[str, CodeType]
Stack = tuple[Frame, ...]

OTHER: Stack = ()


class Sampler:
    """The profiler. It owns SIGPROF and its timer while it runs, so a process can have only one.

    `log` gets a line when profiling starts and stops.
    """

    def __init__(self, log: Callable[[str], object], directory: Path | None = None) -> None:
        self._log = log
        self._path = (directory or Path()) / FILE_NAME
        self._stacks: Counter[Stack] = Counter()
        self._ends_at = 0.0
        self.running = False

    def toggle(self) -> None:
        """Start profiling, or stop it and write the profile."""
        if self.running:
            self.stop()
        else:
            self.start()

    def start(self) -> None:
        self.running = True
        self._stacks.clear()
        self._ends_at = time.monotonic() + TIME_MAX
        signal.signal(signal.SIGPROF, self._sample)
        signal.setitimer(signal.ITIMER_PROF, INTERVAL, INTERVAL)
        self._log("Profiling, until the next SIGUSR1.")

    def stop(self) -> None:
        """Stop sampling and write the profile."""
        self.running = False
        signal.setitimer(signal.ITIMER_PROF, 0)
        # A signal may still be pending, and its default action would kill the process.
        signal.signal(signal.SIGPROF, signal.SIG_IGN)
        samples = sum(self._stacks.values())
        try:
            self._write()
        except OSError as error:
            self._log(f"Profile could not be written to {self._path}: {error.strerror}.")
        else:
            self._log(f"Profile of {samples} samples is in {self._path.absolute()}.")
        self._stacks.clear()

    def _sample(self, number: int, frame: FrameType | None) -> None:
        stack: list[Frame] = []
        while frame is not None and len(stack) < DEPTH_MAX:
            stack.append((frame.f_globals.get("__name__", "?"), frame.f_code))
            frame = frame.f_back
        key = tuple(stack)
        self._stacks[key if key in self._stacks or len(self._stacks) < STACKS_MAX else OTHER] += 1
        if time.monotonic() >= self._ends_at:
            self.stop()

    def _write(self) -> None:
        lines = [f"{folded(stack)} {count}\n" for stack, count in self._stacks.most_common()]
        partial = self._path.with_suffix(".new")
        # Rename it into place, so that a reader never sees a partial file.
        partial.write_text("".join(lines))
        os.replace(partial, self._path)


def folded(stack: Stack) -> str:
    """Return the stack as flame graph tools read it, outermost frame first."""
    return ";".join(f"{module}:{code.co_qualname}" for module, code in reversed(stack)) or "other"
