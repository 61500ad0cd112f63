from collections.abc import Callable

from aisexec.turn._environment import Environment

class Kernel(Environment):
    """The daemon's turn environment, based on system calls and scheduler statistics (sched-stats.rst)."""

    def __init__(self, clock: Callable[[], float] = ...) -> None: ...
