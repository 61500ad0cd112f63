"""The owner of the daemon's exit: the stages before a node leaves the ring, and the rules between them.

Each poll goes through the stages in order, and stops at the first that has a wait with time left. An exit
therefore returns to an earlier stage if that is needed again, but it calls `on_leaving` only once.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import inf
from typing import Final, NamedTuple, cast

from aisexec.exit_limits import CATCH_UP_TIMEOUT, LEAVE_FLUSH_TIMEOUT, PROGRAMS_END_TIMEOUT, WRITE_TIMEOUT
from aisexec.node.executive import Executive
from aisexec.node.exit.transfers import Transfers
from aisexec.services.base.exit import Stage
from aisexec.services.durable.engine import Durable


class Rule(NamedTuple):
    """How long a stage may last, and what a wait in it does to the later stages."""

    limit: float = inf
    """The seconds for all waits of the stage, from when it is first reached. Each may have its own limit."""
    renews: tuple[Stage, ...] = ()
    """The stages whose time counts from the last poll that has waited in this one."""
    resets: tuple[Stage, ...] = ()
    """The stages whose time begins again when they are next reached."""


RULES: Final[Mapping[Stage, Rule]] = {
    # A transfer can become necessary in any stage, as when the other holder stops at the same time.
    # It comes first, because a standby needs the data to take over.
    Stage.TRANSFERRING: Rule(renews=(Stage.SENDING,), resets=(Stage.WRITING, Stage.CATCHING_UP)),
    Stage.PREPARING: Rule(),
    Stage.WORKING: Rule(),
    Stage.STOPPING: Rule(PROGRAMS_END_TIMEOUT, renews=(Stage.SENDING,)),  # `_stop_deadline` extends the limit
    Stage.SENDING: Rule(LEAVE_FLUSH_TIMEOUT),
    Stage.WRITING: Rule(WRITE_TIMEOUT),
    Stage.CATCHING_UP: Rule(CATCH_UP_TIMEOUT),
}

_BEFORE_ON_LEAVING: Final = (Stage.TRANSFERRING, Stage.PREPARING, Stage.WORKING)
_FOR_FINAL_MESSAGES: Final = (Stage.STOPPING, Stage.SENDING)
_LAST: Final = (Stage.WRITING, Stage.CATCHING_UP)


class Exit:
    """An exit in progress. The driver calls `advance` and `over` at each poll, and then `Executive.leave`."""

    def __init__(self, executive: Executive, now: float, *, awaits_transfers: bool = True) -> None:
        """Without `awaits_transfers`, the exit begins with `on_leaving`."""
        self._executive = executive
        self._transfers = Transfers(executive, now)
        self._early_stages: Sequence[Stage] = _BEFORE_ON_LEAVING if awaits_transfers else ()
        self._late_stages: Sequence[Stage] = ()
        """The stages that follow `on_leaving`. There are none until it has been called."""
        self._stage: Stage | None = None
        """The stage in which the current poll waits."""
        self._deadlines: dict[Stage, float] = {}
        self._has_added_stop_timeouts = False

    def advance(self, now: float) -> None:
        """Let the services begin to stop, unless a transfer, move or action needs this node."""
        self._stage = self._first_waiting(self._early_stages, now)
        if self._stage is None and not self._late_stages:
            has_final_messages = self._executive.prepare_leave(now)
            self._early_stages = [stage for stage in self._early_stages if stage is Stage.TRANSFERRING]
            self._late_stages = (*_FOR_FINAL_MESSAGES, *_LAST) if has_final_messages else _LAST
            for stage in _FOR_FINAL_MESSAGES:
                self._deadlines[stage] = now + self._limit(stage)

    def over(self, now: float) -> bool:
        """Return True if the node may leave. The effects of `advance` must have been carried out."""
        if self._stage is None:
            self._stage = self._first_waiting(self._late_stages, now)
        return self._stage is None

    def _first_waiting(self, stages: Sequence[Stage], now: float) -> Stage | None:
        for stage in stages:
            self._deadlines.setdefault(stage, now + self._limit(stage))
            if self._must_wait(stage, now):
                for later in RULES[stage].renews:
                    self._deadlines[later] = now + self._limit(later)
                for later in RULES[stage].resets:
                    self._deadlines.pop(later, None)
                return stage
        return None

    def _limit(self, stage: Stage) -> float:
        return RULES[stage].limit * (self._executive.stop_scale if stage is Stage.STOPPING else 1.0)

    def _must_wait(self, stage: Stage, now: float) -> bool:
        if not self._has_wait(stage, now):
            return False
        return now < (self._stop_deadline(now) if stage is Stage.STOPPING else self._deadlines[stage])

    def _has_wait(self, stage: Stage, now: float) -> bool:
        executive = self._executive
        match stage:
            case Stage.TRANSFERRING:
                return self._transfers.must_wait(now)
            case Stage.PREPARING:
                return executive.machine.is_restarting and executive.prepare_restart(now)
            case Stage.WORKING:
                return any(service.must_delay_exit() for service in executive.services.values())
            case Stage.STOPPING:
                return executive.is_stopping_processes
            case Stage.SENDING:
                return executive.has_unsent
            case Stage.WRITING:
                durable = cast("Durable | None", executive.services.get(Durable.id))
                return durable is not None and durable.is_writing_unawaited
            case Stage.CATCHING_UP:
                return executive.machine.is_restarting and not executive.totem.is_up_to_date

    def _stop_deadline(self, now: float) -> float:
        """Return the time at which the daemon exits although processes are still stopping."""
        services = self._executive.services.values()
        if now >= self._deadlines[Stage.STOPPING] and not self._has_added_stop_timeouts:
            self._has_added_stop_timeouts = True
            stop_timeout = max(service.stop_timeout for service in services)
            self._deadlines[Stage.STOPPING] += stop_timeout * self._executive.stop_scale
        progressed_at = max(service.last_stop_progress() for service in services)
        return max(self._deadlines[Stage.STOPPING], progressed_at + self._limit(Stage.STOPPING))
