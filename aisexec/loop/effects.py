"""Carries out the executive's effects on this machine, other than frames and messages to clients."""

from __future__ import annotations

from collections.abc import Callable
from typing import Protocol

from aisexec.journal.steps import Step
from aisexec.loop.reconfiguring import Reconfiguring
from aisexec.net.base import LinkChange, Transport
from aisexec.node.effects import (
    ExecutiveEffect,
    LoggingKeysChanged,
    NodesLearned,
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
"""A function that logs a line, given its subsystem, priority and text."""


class Host(Protocol):
    """The operations of the driver that effects need."""

    clock: Callable[[], float]
    """The executive's clock."""

    def log(self, subsystem: str, priority: int, text: str) -> None: ...
    def store_ring_id(self, seq: int) -> str | None:
        """Write the ring sequence number. Return None, or an error message."""

    def store_expected_votes(self, votes: int) -> str | None:
        """Write the highest expected votes. Return None, or an error message."""

    def write_journal(self, step: Step) -> None:
        """Start a journal write in the background. Runner.journal_written() is called when it ends."""

    def reopen_logs(self) -> bool:
        """Reopen the log files. Return False if one could not be opened."""

    def shut_down_soon(self, reason: str, exit_code: int, *, leave: bool) -> None: ...
    def respond(self, answer: Respond) -> None:
        """Send a response to a client."""


class HostEffects:
    """Dispatches each host effect to the transport, the reconfiguration logic or the driver."""

    def __init__(
        self,
        executive: Executive,
        transport: Transport,
        reconfiguring: Reconfiguring,
        host: Host,
    ) -> None:
        self._executive = executive
        self._transport = transport
        self._reconfiguring = reconfiguring
        self._host = host

    def carry_out(self, effect: ExecutiveEffect) -> None:
        around = self._host
        match effect:
            case WriteJournal():  # first, because it is the only frequent one
                around.write_journal(effect.step)
            case Log(subsystem, priority, text):
                around.log(subsystem, priority, text)
            case StoreRingId(seq):
                self._log_problem("TOTEM", LOG_ERR, around.store_ring_id(seq))
            case StoreExpectedVotes(votes):
                self._log_problem("VOTEQ", LOG_WARNING, around.store_expected_votes(votes))
            case InterfaceCheck():
                self._check_interface()
            case NodesLearned(addresses):
                self._transport.learn(addresses)
            case PathCheck(nodeid, suspected):
                self._transport.check_path(nodeid, suspected=suspected)
            case ReadConfiguration() | Reconfigured() | TotemKeysChanged() | LoggingKeysChanged():
                self._reconfiguring.carry_out(effect)
            case ReopenLogs(client, done, failed):
                around.respond(Respond(client, done if around.reopen_logs() else failed))
            case Shutdown(reason, exit_code, leave):
                around.shut_down_soon(reason, exit_code, leave=leave)

    def _log_problem(self, subsystem: str, priority: int, problem: str | None) -> None:
        if problem is not None:
            self._host.log(subsystem, priority, problem)

    def _check_interface(self) -> None:
        change = self._transport.check()
        if change is LinkChange.UP:
            self._executive.interface_up(self._host.clock())
        elif change is LinkChange.DOWN:
            self._executive.interface_down()
