"""What tests/unit/totem/test_membership_report.py shares with other tests."""

from __future__ import annotations

from aisexec.totem.membership_report import MembershipReport, Trigger
from aisexec.totem.types import RingId

RING = RingId(1, 0x5C)


def running(*members: int) -> MembershipReport:
    """Return the report of a ring that has been synchronised since time 10."""
    report = MembershipReport()
    report.on_ring_lost(Trigger.INTERFACE, 0.0, 0.5, 9.9)
    report.on_commit(9.95)
    report.on_installed(members, (), 9.99)
    report.finish(RING, 10.0)
    return report
