"""The file `ledger`, which holds a node's charters across a restart."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from typing import Final

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.ledger import codec
from aisexec.services.ledger.changes import combined
from aisexec.services.ledger.charter import Charter, Charters
from aisexec.services.ledger.facts import Facts, Memory, StopTimes
from aisexec.totem.types import LOG_ERR

LEDGER_FILE: Final = "ledger"

SYNC_POLL_MIN: Final = 0.005
SYNC_POLL_MAX: Final = 1.0
"""The bounds, in seconds, of the back-off between checks whether the file has reached the disk."""


def doubted(wish: Charter) -> Charters:
    """Rule EMPTY: return the charters for a node that has stored none: its configured one, as doubted."""
    return Charters((combined([wish], wish.voters),), is_doubted=True)


class Storage:
    """Writes the ledger file whenever its contents change, and calls `on_synced` once they are on disk."""

    def __init__(self, context: Context, on_synced: Callable[[], None]) -> None:
        self._context = context
        self._on_synced = on_synced
        self._written: tuple[Charters, dict[int, int]] | None = None
        self._poll: Alarm | None = None

    def load(self, facts: Facts, wish: Charter) -> None:
        """Load the ledger file into `facts`. A damaged file is treated like a lost disk."""
        machine = self._context.machine
        here = facts.nodeid
        content = machine.load(LEDGER_FILE)
        charters: Charters | None = None
        stop_ms: dict[int, int] = {}
        unleased: tuple[int, ...] = ()
        try:
            if content:
                charters, stop_ms, unleased = codec.decode_file(content, here)
        except ValueError as error:
            text = f"Ignoring the file {LEDGER_FILE} in the state directory: {error}"
            self._context.log(LOG_ERR, f"{text}. This node will get a new one from the other nodes")
        if charters is not None and machine.is_synced(LEDGER_FILE):
            self._written = charters, stop_ms
        configured = replace(doubted(wish).each[0], unleased=unleased)
        fallback = Charters((configured,), is_doubted=True)
        has_had_state = bool(content) or not machine.has_new_disk
        facts.memory = Memory(charters or fallback, has_had_state=has_had_state)
        facts.is_intact = not facts.memory.charters.is_doubted
        facts.times = {nodeid: StopTimes(ms) for nodeid, ms in stop_ms.items()}

    @property
    def is_synced(self) -> bool:
        """True if the contents from the last call of `store` have reached the disk."""
        return self._written is not None and self._poll is None

    def store(self, facts: Facts) -> None:
        """Start writing the file, unless it is up to date. The file records only this disk's own doubt."""
        nodes = facts.memory.charters.nodes
        stop_ms = {
            nodeid: max(stop_times.stop_ms, stop_times.reset_ms)
            for nodeid, stop_times in facts.times.items()
            if nodeid in nodes
        }
        charters = facts.memory.charters._replace(is_doubted=not facts.is_intact)
        contents = charters, {nodeid: ms for nodeid, ms in stop_ms.items() if ms}
        if contents != self._written:
            self._written = contents
            self._context.machine.store(LEDGER_FILE, codec.encode_file(*contents))
            self._check_later(SYNC_POLL_MIN)

    def _check_later(self, pause: float) -> None:
        if self._poll is not None:
            self._poll.cancel()
        self._poll = self._context.call_later(pause, lambda: self._check(pause))

    def _check(self, pause: float) -> None:
        if self._context.machine.is_synced(LEDGER_FILE):
            self._poll = None
            self._on_synced()
        else:  # the disk monitor repeats a write that has failed
            self._check_later(min(2 * pause, SYNC_POLL_MAX))
