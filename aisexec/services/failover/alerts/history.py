"""What the cluster has told its operators, and what it still has to tell them. Every member has a copy."""

from __future__ import annotations

from collections.abc import Container, Iterator

from aisexec.services.failover.alerts.limits import (
    ALERT_SUBJECTS_MAX,
    ALERTS_FINISHED_MAX,
    ALERTS_PENDING_MAX,
)
from aisexec.services.failover.alerts.messages import Entry, Event, Finished, Pending, Reported


class AlertHistory:
    """A replica that merges entries in any order, so that partitions need no agreement on a winner."""

    def __init__(self) -> None:
        self.reported: dict[str, Reported] = {}
        self.pending: dict[str, tuple[Event, set[str]]] = {}
        """The events by id, each with the destinations that have no `Finished` entry. No set is empty."""
        self._finished: dict[tuple[str, str], bool] = {}

    def apply(self, entry: Entry) -> None:
        """Merge an entry."""
        match entry:
            case Reported(subject) if subject in self.reported:
                self.reported[subject] = max(entry, self.reported[subject])
            case Reported(subject) if len(self.reported) < ALERT_SUBJECTS_MAX:
                self.reported[subject] = entry
            case Pending(event, destinations):
                if left := {one for one in destinations if (event.id, one) not in self._finished}:
                    self.pending.setdefault(event.id, (event, set()))[1].update(left)
                if len(self.pending) > ALERTS_PENDING_MAX:
                    del self.pending[next(iter(self.pending))]
            case Finished(event_id, destination, is_delivered):
                self._finish(event_id, destination, is_delivered)

    def _finish(self, event_id: str, destination: str, is_delivered: bool) -> None:
        self._finished[event_id, destination] = is_delivered or self.is_delivered(event_id, destination)
        if len(self._finished) > ALERTS_FINISHED_MAX:
            del self._finished[next(iter(self._finished))]
        if event_id in self.pending:
            self.pending[event_id][1].discard(destination)
            if not self.pending[event_id][1]:
                del self.pending[event_id]

    def is_delivered(self, event_id: str, destination: str) -> bool:
        """Return True if some node is known to have delivered an event to a destination."""
        return self._finished.get((event_id, destination), False)

    def entries(self) -> Iterator[Entry]:
        """Yield the entries from which another replica learns everything that this one knows."""
        yield from (Finished(*key, is_delivered) for key, is_delivered in self._finished.items())
        yield from self.reported.values()
        for event, destinations in self.pending.values():
            yield Pending(event, tuple(sorted(destinations)), is_claimed=False)

    def keep_only(self, subjects: Container[str], destinations: Container[str]) -> None:
        """Forget the subjects and destinations that are no longer configured."""
        self.reported = {subject: one for subject, one in self.reported.items() if subject in subjects}
        left = ((event, {n for n in names if n in destinations}) for event, names in self.pending.values())
        self.pending = {event.id: (event, names) for event, names in left if names}
