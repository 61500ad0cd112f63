"""The owner of the daemon's exit: the stages before a node leaves the ring, and the rules between them.

Each poll goes through the stages in order, and stops at the first that has a wait with time left. An exit
therefore returns to an earlier stage if that is needed again, but it calls `on_leaving` only once.

A new wait needs a `Reason`, a `yield` in its service's `exit_waits`, and a limit in aisexec.exit_limits.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from math import inf
from typing import Final, NamedTuple

from aisexec.exit_limits import (
    CATCH_UP_TIMEOUT,
    JOBS_TIMEOUT,
    LEAVE_FLUSH_TIMEOUT,
    PROGRAMS_END_TIMEOUT,
    WRITE_TIMEOUT,
)
from aisexec.node.executive import Executive
from aisexec.node.exit.transfers import Transfers
from aisexec.services.base.exit import ExitWait, Reason, Stage
from aisexec.totem.types import LOG_DEBUG, LOG_NOTICE, Log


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
    Stage.TRANSFERRING: Rule(
        renews=(Stage.SENDING,), resets=(Stage.RETURNING, Stage.WRITING, Stage.CATCHING_UP)
    ),
    Stage.PREPARING: Rule(),
    Stage.WORKING: Rule(),
    Stage.STOPPING: Rule(PROGRAMS_END_TIMEOUT, renews=(Stage.SENDING,)),  # `_stop_deadline` extends the limit
    Stage.RETURNING: Rule(JOBS_TIMEOUT, renews=(Stage.SENDING,)),
    Stage.SENDING: Rule(LEAVE_FLUSH_TIMEOUT),
    Stage.WRITING: Rule(WRITE_TIMEOUT),
    Stage.CATCHING_UP: Rule(CATCH_UP_TIMEOUT),
}

_BEFORE_ON_LEAVING: Final = (Stage.TRANSFERRING, Stage.PREPARING, Stage.WORKING)
_FOR_FINAL_MESSAGES: Final = (Stage.STOPPING, Stage.SENDING)
_AFTER_ON_LEAVING: Final = (Stage.STOPPING, Stage.RETURNING, Stage.SENDING, Stage.WRITING, Stage.CATCHING_UP)

_NOTICES: Final[Mapping[Reason, str]] = {
    Reason.ACTION: "Shutdown waits for a running action of {}",
    Reason.SUCCESSOR: "Shutdown waits for a current replica of {}",
}
"""The waits of AMF that an operator is told of when they begin. Most others last only milliseconds."""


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
        self._logged: set[tuple[Reason, bool]] = set()
        """Each reason whose beginning (False) or expiry (True) has been logged."""

    def advance(self, now: float) -> None:
        """Let the services begin to stop, unless a transfer, move or action needs this node."""
        self._stage = self._first_waiting(self._early_stages, now)
        if self._stage is None and not self._late_stages:
            has_final_messages = self._executive.prepare_leave(now)
            self._early_stages = [stage for stage in self._early_stages if stage is Stage.TRANSFERRING]
            skipped = () if has_final_messages else _FOR_FINAL_MESSAGES
            self._late_stages = [stage for stage in _AFTER_ON_LEAVING if stage not in skipped]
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
        """Advance a stage, and publish its waits. Return True if one has time left."""
        executive = self._executive
        current = []
        for wait in self._advance_stage(stage, now):
            deadline = self._stop_deadline(now) if stage is Stage.STOPPING else self._deadlines[stage]
            # A service has its own limit by the services' clock, which does not advance between two inputs.
            has_expired = now >= deadline or executive.now >= wait.until
            self._log_once(wait, has_expired=has_expired)
            if not has_expired:
                current.append(wait._replace(until=min(wait.until, deadline)))
        executive.exit_status.waits = tuple(current)
        return bool(current)

    def _advance_stage(self, stage: Stage, now: float) -> list[ExitWait]:
        executive = self._executive
        match stage:
            case Stage.TRANSFERRING:
                return [self._transfers.wait] if self._transfers.must_wait(now) else []
            case Stage.SENDING:
                return [ExitWait(Reason.TOKEN)] if executive.outgoing.has_unsent else []
            case Stage.CATCHING_UP:
                is_behind = executive.machine.is_restarting and not executive.totem.is_up_to_date
                return [ExitWait(Reason.MESSAGES)] if is_behind else []
            case _:
                executive.advance_exit(stage, now)
                return executive.exit_waits(stage)

    def _stop_deadline(self, now: float) -> float:
        """Return the time at which the daemon exits although processes are still stopping."""
        status = self._executive.exit_status
        if now >= self._deadlines[Stage.STOPPING] and not self._has_added_stop_timeouts:
            self._has_added_stop_timeouts = True
            self._deadlines[Stage.STOPPING] += status.stop_timeout() * self._executive.stop_scale
        return max(self._deadlines[Stage.STOPPING], status.progressed_at + self._limit(Stage.STOPPING))

    def _log_once(self, wait: ExitWait, *, has_expired: bool) -> None:
        if (wait.reason, has_expired) in self._logged:
            return
        self._logged.add((wait.reason, has_expired))
        if wait.reason in _NOTICES and not has_expired:
            self._executive.emit(Log("AMF", LOG_NOTICE, _NOTICES[wait.reason].format(wait.subject)))
            return
        verb = "no longer waits" if has_expired else "waits"
        subject = f": {wait.subject}" if wait.subject else ""
        self._executive.emit(Log("MAIN", LOG_DEBUG, f"The exit {verb} for {wait.reason.value}{subject}"))
