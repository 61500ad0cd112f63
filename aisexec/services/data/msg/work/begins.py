"""Stores the beginning of a delivery in its durable job, so that it counts after a stop of all nodes.

Holds are kept only in memory. Storing each would double the writes, so short deliveries are left out.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING, Final

from aisexec.services.base.service import Context
from aisexec.services.base.timers import Alarm
from aisexec.services.data.msg.work.messages import Begin
from aisexec.services.data.msg.work.replica import Replica

if TYPE_CHECKING:
    from aisexec.services.data.msg.work.workers import Session

SCAN_TIME: Final = 0.5
"""The seconds between two scans of the held jobs. A delivery that two scans find is stored."""


class Begins:
    """Sends the Begin messages for the workers on this node."""

    def __init__(self, context: Context, replica: Replica, sessions: Mapping[int, Session]) -> None:
        self._context = context
        self._replica = replica
        self._sessions = sessions
        self._alarm: Alarm | None = None
        self._seen = 0
        """The highest tag that the last scan has found. Tags grow with time."""
        self._stored = 0
        """The highest tag that a scan has sent a Begin for."""

    def store(self, session: Session) -> None:
        """Store all deliveries of a worker now."""
        self._submit(session, [job[:2] for job in session.jobs.values()])

    def watch(self) -> None:
        """Make sure that the deliveries in progress are stored if they last."""
        if self._alarm is None:
            self._alarm = self._context.call_later(SCAN_TIME, self._scan)

    def resume(self) -> None:
        """Store all deliveries again, because a new ring or a paused queue may have ignored a Begin."""
        self._stored = 0
        if any(session.jobs for session in self._sessions.values()):
            self.watch()

    def _scan(self) -> None:
        self._alarm, newest = None, self._seen
        for session in self._sessions.values():
            lasting = [job[:2] for tag, job in session.jobs.items() if self._stored < tag <= self._seen]
            self._submit(session, lasting)
            newest = max(newest, max(session.jobs, default=0))
        self._stored, self._seen = self._seen, newest
        if self._stored < self._seen:
            self.watch()

    def _submit(self, session: Session, jobs: list[tuple[bytes, int]]) -> None:
        replica, worker = self._replica, session.worker
        if jobs and replica.is_available and replica.is_durable(worker.name):
            replica.submit(Begin(worker, jobs))
