"""The calls and events of each client of the services other than CPG, extracted for the checkers."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from aisexec_tools.sim.checkers.index import Ring, index
from aisexec_tools.sim.cluster.history import (
    Answered,
    Called,
    Connected,
    History,
    Incarnation,
    Notified,
    ProgramEnded,
    Snapshot,
)

_SERIAL = re.compile(rb"message (\d+) ")


@dataclass(slots=True)
class Call:
    """A client's request and its response, if there was one."""

    called: Called
    answer: Answered | None = None

    @property
    def request(self) -> str:
        """The plan verb of the request, such as "ckpt.open"."""
        return self.called.request

    @property
    def about(self) -> tuple[Any, ...]:
        """The arguments of the request."""
        return self.called.about

    @property
    def done(self) -> bool:
        """True if the call returned OK."""
        return self.answer is not None and self.answer.error == 1

    @property
    def until(self) -> float:
        """The time of the response, or infinity if there was none."""
        return float("inf") if self.answer is None else self.answer.at


@dataclass(slots=True)
class ClientHistory:
    """The history of one client connection to a service."""

    connected: Connected
    calls: dict[int, Call] = field(default_factory=dict)
    events: list[Notified] = field(default_factory=list)
    ended: ProgramEnded | None = None
    stray: list[Answered] = field(default_factory=list)
    """Responses that the client was not waiting for."""

    @property
    def service(self) -> str:
        """The socket name of the service."""
        return self.connected.service

    @property
    def incarnation(self) -> Incarnation:
        """The incarnation of the client's node."""
        return self.connected.incarnation

    def __str__(self) -> str:
        nodeid, incarnation = self.incarnation
        return f"program {self.connected.pid} of node {nodeid}" + (
            f" (incarnation {incarnation + 1})" if incarnation else ""
        )


def programs(history: History, service: str = "") -> list[ClientHistory]:
    """Return the clients of one service, or of all services, in order of connection."""
    indexed = index(history)
    if indexed.programs is None:
        indexed.programs = _read(history)
    return [program for program in indexed.programs.values() if service in ("", program.service)]


def serial(history: History, number: int) -> int:
    """Return the serial number of the workload message inside a message, or 0 if it contains none."""
    found = _SERIAL.search(history.messages[number], 0, 4096)
    return int(found[1]) if found else 0


def snapshots_of(history: History, service: str, *moments: str) -> list[Snapshot]:
    """Return the nodes' snapshots of a service that were taken at the given kinds of moment."""
    return [
        record
        for record in index(history).for_services
        if isinstance(record, Snapshot) and record.service == service and record.moment in moments
    ]


def ring_of(history: History, record: Snapshot) -> Ring:
    """Return the ring of a snapshot. Its id alone is ambiguous, because a power cut can cause its reuse."""
    rings = (tenure.ring for tenure in index(history).tenures[record.incarnation] if tenure.ring is not None)
    return next((ring for ring in rings if ring.id == record.ring), Ring(record.ring, 0))


def snapshots_since(history: History, service: str) -> Iterator[tuple[Snapshot, float]]:
    """Yield each post-sync and final snapshot, with the time from which other nodes may be ahead of it.

    The first member of a ring may be synchronised, and serving clients, before the last one is.
    """
    first: dict[Ring, float] = {}
    for record in snapshots_of(history, service, "in step", "end"):
        synchronised = record.moment == "in step"
        yield record, first.setdefault(ring_of(history, record), record.at) if synchronised else record.at


def _read(history: History) -> dict[tuple[Incarnation, int], ClientHistory]:
    latest: dict[tuple[Incarnation, int], ClientHistory] = {}
    for record in index(history).for_services:
        if isinstance(record, Snapshot):
            continue
        if isinstance(record, Connected):
            latest[record.incarnation, record.pid] = ClientHistory(record)
            continue
        program = latest.get((record.incarnation, record.pid))  # type: ignore[union-attr]
        if program is None:
            continue  # a CPG client
        if isinstance(record, Called):
            program.calls[record.call] = Call(record)
        elif isinstance(record, Notified):
            program.events.append(record)
        elif isinstance(record, ProgramEnded):
            program.ended = record
        elif isinstance(record, Answered):
            call = program.calls.get(record.call)
            if call is None or call.answer is not None:
                program.stray.append(record)
            else:
                call.answer = record
    return latest


