"""What the services pass to the next daemon in an orderly restart, through the guard.

docs/internals/ledger.md says why that is safe. Without it, the next daemon starts as after a crash.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping

from aisexec.services.base.machine import Machine
from aisexec.services.base.service import Service
from aisexec.totem.limits import RING_SEQ_SKIP
from aisexec.totem.stack import Totem
from aisexec.totem.types import LOG_WARNING, Log


class Handover:
    """Takes over from the previous daemon, and hands over to the next one."""

    def __init__(
        self, machine: Machine, totem: Totem, services: Mapping[int, Service], ring_seq: int
    ) -> None:
        """`ring_seq` comes from the ring id file, which any daemon in between has changed, even corosync."""
        self._machine = machine
        self._totem = totem
        self._services = services
        self._first_ring_seq = ring_seq
        self._met_while_leaving: set[int] | None = None
        """The members of all rings since `on_leaving`, or None before it."""

    def take_over(self) -> Log | None:
        """Give the services their parts of what was handed over. Return a warning if some is unusable."""
        if not (text := self._machine.handed_over) or not (problem := self._distribute(text)):
            return None
        what = f"Ignoring what the previous daemon has handed over, because {problem}"
        return Log("MAIN", LOG_WARNING, f"{what}. This node starts as after a crash")

    def _distribute(self, text: str) -> str:
        try:
            saved = json.loads(text)
            if saved["ring"] not in (self._first_ring_seq, self._first_ring_seq - RING_SEQ_SKIP):
                return "the ring id file has changed since"
            for service in self._services.values():
                if str(service.id) in saved["services"]:
                    service.take_over(saved["services"][str(service.id)])
        except (LookupError, TypeError, ValueError, AttributeError, RecursionError) as error:
            return f"it is unreadable ({error})"
        return ""

    def on_leaving(self) -> None:
        """Note that the services send their final messages."""
        self._met_while_leaving = set(self._totem.members)

    def on_members(self, members: Iterable[int]) -> None:
        """Note the members of a new ring."""
        if self._met_while_leaving is not None:
            self._met_while_leaving.update(members)

    def hand_over(self, nodeid: int) -> None:
        """Give the services' last state to the guard, if this daemon restarts and they have any."""
        # A node that is behind may have helped to begin a term of which it knows nothing.
        if not (self._machine.is_restarting and self._met_while_leaving and self._totem.is_up_to_date):
            return
        has_left_others = self._met_while_leaving != {nodeid}
        states = {n: one.hand_over(has_left_others=has_left_others) for n, one in self._services.items()}
        if parts := {str(number): state for number, state in states.items() if state is not None}:
            saved = {"ring": self._totem.ring_id.seq, "services": parts}
            self._machine.programs.hand_over(json.dumps(saved, separators=(",", ":")))
