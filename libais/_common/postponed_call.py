"""One call of a finalizer, and the report of its failure.  `libais._common.finalizers` queues the calls."""

from __future__ import annotations

import math
import sys
from collections.abc import Callable
from contextvars import ContextVar
from enum import Enum, auto
from typing import Any, Final

from aisexec_ipc import deadline
from aisexec_ipc._cleanup import Override
from libais._common.held_locks import Holding, held_locks, locks_in, recorded
from libais.limits import ANSWER_MARGIN, CONNECTION_TIMEOUT, QUORUM_QUERY_TIMEOUT

is_running: Final = ContextVar("is_running_finalizers_call", default=False)
"""True inside a `Call`.  The calls that it makes in turn neither wait for the queue nor get a time limit."""


class Kind(Enum):
    """What a postponable method does."""

    WRITE = auto()
    ACK = auto()
    ENDING = auto()


class Finalizer:
    """What the calls of one run of a finalizer share."""

    has_failed_write = False


class Log:
    """Reports to the logger `libais`, also when Python can no longer import `logging`."""

    def __init__(self) -> None:
        self._logging: Any = None

    def prepare_for_exit(self) -> None:
        self._logging = sys.modules.get("logging")

    def error(self, text: str, cause: BaseException | None = None) -> None:
        if not sys.is_finalizing():
            import logging  # imported late, because it slows down short commands

            self._logging = logging
        if self._logging is not None:
            self._logging.getLogger("libais").error("%s", text, exc_info=cause)
        elif sys.stderr is not None:
            print(f"libais: {text}", file=sys.stderr)


log: Final = Log()


class Call:
    """A call whose first argument is the object.

    An object that works through another one, as a job does through its queue, names it in `_parent`.
    """

    def __init__(
        self,
        method: Callable[..., object],
        arguments: tuple[Any, ...],
        keywords: dict[str, Any],
        kind: Kind = Kind.ENDING,
        finalizer: Finalizer | None = None,
    ) -> None:
        self.method = method
        self.arguments = arguments
        self.keywords = keywords
        self.kind = kind
        self.finalizer = finalizer or Finalizer()
        self.objects = [arguments[0]]
        """The object and its parents."""
        while (parent := getattr(self.objects[-1], "_parent", None)) is not None:
            self.objects.append(parent)
        self.locks: tuple[Holding, ...] = held_locks.of_caller() if kind is Kind.WRITE else ()
        """The locks of the finalizer's thread or task, as for a write that is not postponed."""
        self.has_ended = False
        self.is_given_up = False

    @property
    def name(self) -> str:
        return self.method.__qualname__

    @property
    def time_limit(self) -> float:
        """The seconds that a close or the exit grants this call.  They outlast its own finite timeout."""
        if self.kind is Kind.ENDING:
            return 2 * ANSWER_MARGIN
        root = self.objects[-1]
        own = self.keywords.get("timeout"), getattr(root, "timeout", None), getattr(root, "retry_for", None)
        finite = [seconds for seconds in own if isinstance(seconds, int | float) and seconds < math.inf]
        return max([CONNECTION_TIMEOUT, *finite]) + ANSWER_MARGIN + QUORUM_QUERY_TIMEOUT

    def must_precede_end_of(self, target: object) -> bool:
        """Return True if this is a write that needs `target`, which may be an object or a lock."""
        if self.kind is Kind.ENDING:
            return False
        lock = getattr(target, "_lock", target)  # a connection's lock wraps the lock of a handle
        return any(one is target for one in self.objects) or any(one is lock for one in locks_in(self.locks))

    def run(self) -> None:
        """Make the call, and log its failure."""
        method = self.method
        try:
            if self.kind is Kind.ACK and self.finalizer.has_failed_write:
                log.error(f"{self.name} was replaced by a nack, because a write of its finalizer has failed")
                method = getattr(type(self.arguments[0]), f"n{method.__name__}")
            with Override(is_running, True), deadline.suspended(), Override(recorded, self.locks):
                method(*self.arguments, **self.keywords)
        except BaseException as error:
            if self.kind is Kind.WRITE:
                self.finalizer.has_failed_write = True
            log.error(f"{self.name} failed for a finalizer", error)
            if not isinstance(error, Exception):
                raise
