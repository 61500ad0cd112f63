"""What the executive wants done on its machine, beside sending frames and telling clients."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from aisexec.journal.steps import Step
from aisexec.loop.reconfiguring import Reconfiguring
from aisexec.net.base import LinkChange, Transport
from aisexec.node.effects import (
    ExecutiveEffect,
    LoggingKeysChanged,
    ReadConfiguration,
    Reconfigured,
    ReopenLogs,
    Respond,
    Shutdown,
    StoreExpectedVotes,
    TotemKeysChanged,
    WriteJournal,
)
from aisexec.node.executive import Executive
from aisexec.totem.types import LOG_ERR, LOG_WARNING, InterfaceCheck, Log, PathCheck, StoreRingId

LogLine = Callable[[str, int, str], None]
"""subsystem, priority, text"""


class Surroundings(Protocol):
    """What effects reach."""

    clock: Callable[[], float]
    """That of the executive."""

    def log(self, subsystem: str, priority: int, text: str) -> None: ...
    def store_ring_id(self, seq: int) -> str | None:
        """None, or why it could not be written."""

    def store_expected_votes(self, votes: int) -> str | None:
        """None, or why they could not be written."""

    def write_journal(self, step: Step) -> None:
        """Beside the loop; Runner.journal_written() follows."""

    def reopen_logs(self) -> bool:
        """False when one could not be opened."""

    def shut_down_soon(self, reason: str, exit_code: int, *, leave: bool) -> None: ...
    def respond(self, answer: Respond) -> None:
        """To a client."""


class HostEffects:
    """Carries them out, one by one."""

    def __init__(
        self,
        executive: Executive,
        transport: Transport,
        reconfiguring: Reconfiguring,
        surroundings: Surroundings,
    ) -> None:
        self._executive = executive
        self._transport = transport
        self._reconfiguring = reconfiguring
        self._around = surroundings

    def carry_out(self, effect: ExecutiveEffect) -> None:
        """One of them."""
        around = self._around
        match effect:
            case WriteJournal():  # the only one that comes often
                around.write_journal(effect.step)
            case Log(subsystem, priority, text):
                around.log(subsystem, priority, text)
            case StoreRingId(seq):
                self._complain("TOTEM", LOG_ERR, around.store_ring_id(seq))
            case StoreExpectedVotes(votes):
                self._complain("VOTEQ", LOG_WARNING, around.store_expected_votes(votes))
            case InterfaceCheck():
                self._check_interface()
            case PathCheck(nodeid, suspected):
                self._transport.check_path(nodeid, suspected=suspected)
            case ReadConfiguration() | Reconfigured() | TotemKeysChanged() | LoggingKeysChanged():
                self._reconfiguring.carry_out(effect)
            case ReopenLogs(client, done, failed):
                around.respond(Respond(client, done if around.reopen_logs() else failed))
            case Shutdown(reason, exit_code, leave):
                around.shut_down_soon(reason, exit_code, leave=leave)

    def _complain(self, subsystem: str, priority: int, problem: str | None) -> None:
        if problem is not None:
            self._around.log(subsystem, priority, problem)

    def _check_interface(self) -> None:
        change = self._transport.check()
        if change is LinkChange.UP:
            self._executive.interface_up(self._around.clock())
        elif change is LinkChange.DOWN:
            self._executive.interface_down()
