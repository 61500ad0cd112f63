"""Timeouts for any call, and the errors that say why a call has timed out.

`libais.timeout` does not apply to a forked child. The tasks of an `asyncio.TaskGroup` inside its block share
the timeout. The block then raises one plain error, or an `ExceptionGroup` if tasks have also failed for other
reasons.
"""

from __future__ import annotations

import math
import time
from collections.abc import Iterator
from typing import Final

from aisexec_ipc import deadline
from aisexec_ipc._cleanup import contextmanager
from aisexec_ipc.addresses import using_directory
from libais._common.node_probe import NodeState, node_probe
from libais.errors import CsException, LibraryError, NoQuorumError, TimedOutError, with_builtin

QUORUM_CHECK_INTERVAL: Final = 1.0
"""The seconds between two checks whether a call that is overdue waits for quorum."""

OUTCOME_UNKNOWN: Final = "a change that was already sent may still take effect"

CLUSTER_WAITS: Final = "`aisctl status` shows what the cluster waits for"


def timeout_error(
    what: str, is_read: bool = False, state: NodeState | None = None, advice: str = CLUSTER_WAITS
) -> CsException:
    """Return the error for a call that a deadline has interrupted.  Without a `state`, ask the daemon.

    advice: for a node that has quorum.
    """
    state = state or node_probe().state()
    doubt = "" if is_read else f"; {OUTCOME_UNKNOWN}"
    if state is NodeState.NO_QUORUM:
        return NoQuorumError(what, advice=f"{NoQuorumError.advice}{doubt}")
    if state is NodeState.NOT_RUNNING:
        return LibraryError(what, advice="the daemon is not running")
    if state is NodeState.UNKNOWN:
        return TimedOutError(what, advice=f"the daemon does not answer{doubt}")
    return TimedOutError(what, advice=f"{advice}{doubt}")


def check_seconds(seconds: float | None) -> None:
    """Raise ValueError unless `seconds` is a valid timeout."""
    try:
        if seconds is not None and not seconds >= 0:
            raise ValueError(f"the timeout is {seconds}; it must be None, or 0 or more seconds")
    except TypeError:
        raise not_seconds("timeout", seconds) from None


def not_seconds(name: str, value: object) -> TypeError:
    """Return the error for a duration that is not a number, such as a timedelta."""
    return TypeError(f"the {name} must be a number of seconds, not {type(value).__name__}")


def end_of(seconds: float | None) -> float:
    """Return the monotonic time at which a timeout ends.  Raises ValueError if it is invalid."""
    check_seconds(seconds)
    return math.inf if seconds is None else time.monotonic() + seconds


@contextmanager
def timeout(seconds: float | None) -> Iterator[None]:
    """Limit the time for which all libais calls in a `with` block wait, taken together.

    Raises NoQuorumError if the time is up and the node has no quorum, and otherwise TimedOutError.  Both are
    then also a TimeoutError.  If the daemon is not running, the error is a LibraryError and ConnectionError.
    Around an asyncio.TaskGroup, the error is raised alone unless other tasks have failed, too.
    """
    check_seconds(seconds)
    limit = deadline.Deadline(seconds)
    try:
        with limit:
            yield
    except deadline.Expired as expired:
        if expired.deadline is not limit:
            raise
        raise _error_for(expired, seconds, expired.is_read) from None
    except BaseExceptionGroup as group:  # the tasks of a TaskGroup inherit the deadline
        expiries = list(_expiries(group, limit))
        if not expiries:
            raise
        # The group has cancelled its other tasks, which may have been writing.
        error = _error_for(expiries[0], seconds, is_read=False)
        _, others = group.split(lambda one: one in expiries)
        if others is None:
            raise error from None
        raise others.derive([*others.exceptions, error]) from None


def _expiries(error: BaseException, limit: deadline.Deadline) -> Iterator[deadline.Expired]:
    """Yield the interruptions by `limit`, from any depth of an exception group."""
    if isinstance(error, BaseExceptionGroup):
        for inner in error.exceptions:
            yield from _expiries(inner, limit)
    elif isinstance(error, deadline.Expired) and error.deadline is limit:
        yield error


def _error_for(expired: deadline.Expired, seconds: float | None, is_read: bool) -> CsException:
    with using_directory(expired.directory):
        return with_builtin(timeout_error(f"timed out after {seconds:g} s", is_read))


class Countdown:
    """The rest of a timeout that spans several calls."""

    def __init__(self, seconds: float | None) -> None:
        check_seconds(seconds)
        self._end = None if seconds is None or seconds == float("inf") else time.monotonic() + seconds

    @property
    def left(self) -> float | None:
        """The seconds that remain, or None if there is no timeout."""
        return None if self._end is None else max(0.0, self._end - time.monotonic())
