"""Charters and facts for the tests of the ledger's core. Node 1 is the one that decides."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

from aisexec.services.ledger.charter import Charter, Charters, FenceScope, Use, Voters
from aisexec.services.ledger.facts import (
    AskTerm,
    BeginTerm,
    Change,
    ConfirmOff,
    EndTerm,
    Facts,
    Hello,
    Memory,
    Ring,
    Status,
    StopTimes,
    TermId,
    Wait,
)
from aisexec.services.ledger.stages import Event, RingStage

LEASED = Path(__file__).with_name("format_1.json").read_bytes()
IN_MAINTENANCE = Path(__file__).with_name("format_1_in_maintenance.json").read_bytes()
"""The ledger files that release 1.4.0 wrote on node 1 of three, before and after its maintenance began."""

TERM = TermId(4, 1)


def voters(count: int, **more) -> Voters:
    return Voters(tuple((nodeid, 1) for nodeid in range(1, count + 1)), **more)


THREE = Charter(voters(3), 2000)
FIVE = Charter(voters(5), 2000)
WITH_DEVICE = Charter(voters(2, device=1), 2000, device_ms=10_000)
TWO_NODE = Charter(voters(2, is_proof_only=True, stands_alone=True), 2000)


def both(*charters: Charter) -> Charters:
    return Charters(tuple(sorted(charters)))


def absent(nodeid: int, until: float = 10.0, **more) -> Wait:
    return Wait(nodeid, until, Use.NONE, StopTimes())._replace(**more)


def witness(charter: Charter, *waits: Wait, **more) -> Memory:
    return Memory(both(charter), True, TERM, waits, Use.ALL)._replace(**more)


def restarted(charter: Charter) -> Memory:
    return Memory(both(charter), has_had_state=True)


def empty(charter: Charter) -> Memory:
    return Memory(Charters((charter,), is_doubted=True), has_had_state=False)


def stage_after(*events: Event) -> RingStage:
    stage = RingStage()
    for event in events:
        stage.apply(event)
    return stage


def after_hellos(memories: dict[int, Memory], corosync=(), **more) -> Facts:
    """Return the facts of a quorate ring that has yet to begin a term."""
    statuses = {
        nodeid: Status(one.charters.each[0], is_intact=not one.charters.is_doubted)
        for nodeid, one in memories.items()
    }
    stage = stage_after(Event.SYNCHRONISED)
    ring = Ring(8, frozenset({*memories, *corosync}), statuses, memories, stage=stage)
    return Facts(1, memories[1], ring, is_quorate=True, **more)


def in_term(memory: Memory, members, wish: Charter | None = None, **more) -> Facts:
    """Return the facts of a term whose members' files all call for `wish`, or else for its first charter."""
    statuses = dict.fromkeys(members, Status(wish or memory.charters.each[0]))
    ring = Ring(4, frozenset(members), statuses, stage=stage_after(Event.SYNCHRONISED, Event.TERM_OPENED))
    ring.changes = 1
    return Facts(1, memory, ring, is_quorate=True, **more)


CHANGING = Charters(
    both(
        replace(THREE, unleased=(2,), scope=FenceScope(True, (1,), (2,)), removed=(4,)),
        replace(TWO_NODE, takeover=Use.LOCKS),
    ).each,
    True,
)
_STATUS = Status(THREE, 3, True, StopTimes(1000, 7, 5000), True, 1, (0, 1), True, (4,))
_WAITS = absent(3, -1.5).with_proof(Use.LOCKS), absent(4, 2.5, needs_proof=Use.ALL, is_cut_off=True)
_MEMORY = witness(THREE, *_WAITS, charters=CHANGING, escorts=(5,), kept_device_vote=True)

MESSAGES = (
    Hello(_STATUS, _MEMORY, 900), _STATUS, BeginTerm(_MEMORY, TERM), EndTerm(), Change(CHANGING),
    ConfirmOff(TERM, 3, is_running=True), AskTerm(has_quorum=True),
)  # fmt: skip
"""One message of each type, with few fields at their defaults."""
