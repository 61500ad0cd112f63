"""Checks that SA-aware components get their roles in a valid order, and that only one is active at a time.

A component is active from its ACTIVE callback until it acknowledges another role or dies. AMF cannot stop an
externally started component that hangs, so for those the check is only that they get time to stop, and only
within one ring.

A component does not count as active while its machine is paused, but it must not continue once it is
replaced.
"""

from __future__ import annotations

from typing import Final

from aisexec.totem.types import RingId
from aisexec_tools.sim.cluster.history import (
    Called,
    History,
    Incarnation,
    Notified,
    ProgramEnded,
    Regular,
    Violation,
)
from aisexec_tools.sim.services.amf.cluster import HEALTHCHECK, MEMBERS

PROPERTY = "failover roles"

NEXT: Final = {
    "": ("active", "standby"),
    "active": ("quiesced", "quiescing"),
    "standby": ("active", "remove"),
    "quiescing": ("quiesced", "remove"),
    "quiesced": ("active", "standby", "remove", "quiesced"),  # repeated after an interruption
    "remove": ("active", "standby"),
}
"""The callbacks that may follow each role."""


class _Roles:
    def __init__(self) -> None:
        self.roles: dict[tuple[Incarnation, int], tuple[str, Notified]] = {}
        self.working: dict[str, Notified] = {}
        """The ACTIVE callback of the currently active component, by service."""
        self.rings: dict[Incarnation, tuple[RingId, float]] = {}
        self.frozen: dict[str, Notified] = {}
        """The ACTIVE callback of each component that was active when its machine was paused."""

    def role(self, record: Notified) -> None:
        """Check and record a role callback."""
        role, component = record.content
        program = record.incarnation, record.pid
        if not role:
            self.roles.pop(program, None)
            self.stopped(record.incarnation, component)
            return
        before, evidence = self.roles.get(program, ("", record))
        if role not in NEXT[before]:
            text = (
                f"program {record.pid} of node {record.incarnation[0]} is told {role} after"
                f" {before or 'nothing'}"
            )
            raise Violation(PROPERTY, text, (evidence, record))
        self.roles[program] = role, record
        if role != "active":
            return
        service = _service(component)
        other = self.working.get(service)
        if other is not None and self._excludes(service, other, record):
            text = (
                f"{service}: program {record.pid} of node {record.incarnation[0]} is told to be active, while"
                f" program {other.pid} of node {other.incarnation[0]} has not stopped"
            )
            raise Violation(PROPERTY, text, (other, record))
        self.working[service] = record

    def _excludes(self, service: str, other: Notified, new: Notified) -> bool:
        if service != MEMBERS:
            return True
        role, callback = self.roles[other.incarnation, other.pid]
        if role != "active" and (role != "quiesced" or new.at - callback.at > HEALTHCHECK.duration):
            return False  # AMF may have given up on it
        ring, since = self.rings.get(other.incarnation, (None, 0.0))
        return self.rings.get(new.incarnation, (None, 0.0))[0] == ring and since < other.at

    def finished(self, record: Called) -> None:
        """Record that a component has completed quiescing, which makes it quiesced without a callback."""
        role, callback = self.roles.get((record.incarnation, record.pid), ("", None))
        if role == "quiescing" and callback is not None:
            self.roles[record.incarnation, record.pid] = "quiesced", callback

    def stopped(self, incarnation: Incarnation, component: str) -> None:
        """Record that a component is no longer active, or is beyond AMF's control."""
        self.frozen.pop(component, None)
        other = self.working.get(_service(component))
        if other is not None and other.incarnation[0] == incarnation[0] and other.content[1] == component:
            del self.working[_service(component)]

    def freeze(self, record: Notified) -> None:
        """Record that a component has been paused with its machine, so that it does no work."""
        component = record.content[0]
        other = self.working.get(_service(component))
        if other is not None and other.content[1] == component:
            self.frozen[component] = self.working.pop(_service(component))

    def thaw(self, record: Notified) -> None:
        """Check that a component which continues its work after a pause has not been replaced."""
        component = record.content[0]
        if (active := self.frozen.pop(component, None)) is None:
            return
        service = _service(component)
        other = self.working.setdefault(service, active)
        if other is not active and service != MEMBERS:
            text = f"{service}: program {active.pid} of node {active.incarnation[0]} continues after a pause"
            raise Violation(PROPERTY, f"{text}, while program {other.pid} is active", (other, record))

    def gone(self, record: ProgramEnded) -> None:
        """Record the exit of an external component. One that a guard started counts until the guard stops it.
        """
        other = self.working.get(MEMBERS)
        if other is not None and (other.incarnation, other.pid) == (record.incarnation, record.pid):
            del self.working[MEMBERS]


def check(history: History) -> None:
    """Check the role callbacks that the clients have received."""
    if history.corrupted or not history.has_exclusive_takeover:
        return
    roles = _Roles()
    for record in history.records:
        if isinstance(record, Regular):
            roles.rings[record.incarnation] = record.ring, record.at
        elif isinstance(record, ProgramEnded):
            roles.gone(record)
        elif isinstance(record, Called) and record.request == "amf.complete":
            roles.finished(record)
        elif isinstance(record, Notified) and record.event == "role":
            roles.role(record)
        elif isinstance(record, Notified) and record.event in ("frozen", "thawed"):
            (roles.freeze if record.event == "frozen" else roles.thaw)(record)
        elif isinstance(record, Notified) and record.event in ("stopped", "hangs", "ended"):
            hangs = record.event == "hangs" and _service(record.content[0]) != MEMBERS
            if not hangs:
                roles.stopped(record.incarnation, record.content[0])


def _service(component: str) -> str:
    return component.rpartition("=")[2]
