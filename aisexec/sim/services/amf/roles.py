"""Programs that take part are told their roles in an order that makes sense, and one at a time is active.

One is active from when it is told until it has answered that it is so no longer, or is dead.  Those that
others have started AMF cannot end when they do not answer: of them only that is judged whether they get the
time to stop, in a ring that is older than what they did.
"""

from __future__ import annotations

from typing import Final

from aisexec.sim.cluster.history import Called, Heard, History, Life, ProgramEnded, Regular, Violation
from aisexec.sim.services.amf.cluster import HEALTHCHECK, MEMBERS
from aisexec.totem.types import RingId

PROPERTY = "failover roles"

NEXT: Final = {
    "": ("active", "standby"),
    "active": ("quiesced", "quiescing"),
    "standby": ("active", "remove"),
    "quiescing": ("quiesced", "remove"),
    "quiesced": ("active", "standby", "remove", "quiesced"),  # again when nobody waits for the first answer
    "remove": ("active", "standby"),
}
"""What a program may be told next."""


class _Roles:
    def __init__(self) -> None:
        self.told: dict[tuple[Life, int], tuple[str, Heard]] = {}
        self.working: dict[str, Heard] = {}
        """Who is active, by service."""
        self.rings: dict[Life, tuple[RingId, float]] = {}

    def role(self, record: Heard) -> None:
        """It is told one."""
        role, component = record.content
        program = record.life, record.pid
        if not role:
            self.told.pop(program, None)
            self.stopped(record.life, component)
            return
        before, evidence = self.told.get(program, ("", record))
        if role not in NEXT[before]:
            text = f"program {record.pid} of node {record.life[0]} is told {role} after {before or 'nothing'}"
            raise Violation(PROPERTY, text, (evidence, record))
        self.told[program] = role, record
        if role != "active":
            return
        service = _service(component)
        other = self.working.get(service)
        if other is not None and self._excludes(service, other, record):
            text = (
                f"{service}: program {record.pid} of node {record.life[0]} is told to be active, while"
                f" program {other.pid} of node {other.life[0]} has not stopped"
            )
            raise Violation(PROPERTY, text, (other, record))
        self.working[service] = record

    def _excludes(self, service: str, other: Heard, new: Heard) -> bool:
        if service != MEMBERS:
            return True
        role, told = self.told[other.life, other.pid]
        if role != "active" and (role != "quiesced" or new.at - told.at > HEALTHCHECK.duration):
            return False  # it may have been given up
        ring, since = self.rings.get(other.life, (None, 0.0))
        return self.rings.get(new.life, (None, 0.0))[0] == ring and since < other.at

    def finished(self, record: Called) -> None:
        """Who has finished its work is quiesced without being told."""
        role, told = self.told.get((record.life, record.pid), ("", None))
        if role == "quiescing" and told is not None:
            self.told[record.life, record.pid] = "quiesced", told

    def stopped(self, life: Life, component: str) -> None:
        """It is not active any more, or nobody can help it."""
        other = self.working.get(_service(component))
        if other is not None and other.life[0] == life[0] and other.content[1] == component:
            del self.working[_service(component)]

    def gone(self, record: ProgramEnded) -> None:
        """With its connection; what a guard has started may go on until that has ended it."""
        other = self.working.get(MEMBERS)
        if other is not None and (other.life, other.pid) == (record.life, record.pid):
            del self.working[MEMBERS]


def check(history: History) -> None:
    """From what programs are told."""
    if history.corrupted or not history.one_holder:
        return
    roles = _Roles()
    for record in history.records:
        if isinstance(record, Regular):
            roles.rings[record.life] = record.ring, record.at
        elif isinstance(record, ProgramEnded):
            roles.gone(record)
        elif isinstance(record, Called) and record.request == "amf.complete":
            roles.finished(record)
        elif isinstance(record, Heard) and record.event == "role":
            roles.role(record)
        elif isinstance(record, Heard) and record.event in ("stopped", "hangs", "ended"):
            hangs = record.event == "hangs" and _service(record.content[0]) != MEMBERS
            if not hangs:
                roles.stopped(record.life, record.content[0])


def _service(component: str) -> str:
    return component.rpartition("=")[2]
