"""The events that this node has to deliver: one queue for each destination, so that none delays another."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from functools import partial

from aisexec.services.base.programs import Ran
from aisexec.services.base.service import Context
from aisexec.services.failover.alerts.commands import Destination, Origin, alert_command, problem_of
from aisexec.services.failover.alerts.history import AlertHistory
from aisexec.services.failover.alerts.limits import ALERTS_QUEUED_MAX, PAUSE_TIME
from aisexec.services.failover.alerts.messages import Event, Finished, Pending
from aisexec.services.failover.alerts.runner import Runner
from aisexec.totem.types import LOG_ERR, LOG_NOTICE
from aisexec_ipc.status.advice import Advice, aisctl


class Deliveries:
    """Delivers each destination's events in order, one at a time, and passes each outcome to `publish`."""

    def __init__(
        self,
        context: Context,
        history: AlertHistory,
        origin: Callable[[], Origin],
        publish: Callable[[Finished], None],
    ) -> None:
        self._context = context
        self._history = history
        self._origin = origin
        self._publish = publish
        self.runner = Runner(context, "alert")
        self.destinations: Mapping[str, Destination] = {}
        self._queues: dict[str, dict[str, Event]] = {}
        """Each destination's events by id, oldest first. The one in flight stays until it has finished."""
        self._sequence = 0
        self._awake_at = 0.0
        self._interrupted: set[str] = set()
        """The destinations whose latest delivery has spanned a pause of this node."""

    def configure(self, destinations: Mapping[str, Destination]) -> None:
        """Switch to other destinations. Those that keep their names keep their queues."""
        self.destinations = destinations
        self._queues = {name: self._queues.get(name, {}) for name in destinations}

    def claims(self) -> Iterator[Pending]:
        """Yield what this node is going to deliver."""
        for name, queue in self._queues.items():
            yield from (Pending(event, (name,), is_claimed=True) for event in queue.values())

    def add(self, event: Event, name: str) -> None:
        """Queue an event for a destination, unless it is queued already."""
        queue = self._queues[name]
        queue[event.id] = event
        if len(queue) > ALERTS_QUEUED_MAX:
            self._finish(name, next(iter(queue.values())), f"{ALERTS_QUEUED_MAX} newer events are waiting")

    def note_awake(self) -> None:
        """Record that this node runs. Call it at every tick, because a longer gap counts as a pause."""
        if self._context.now - self._awake_at > PAUSE_TIME:
            self._interrupted |= self.runner.running
        self._awake_at = self._context.now

    def start_next(self) -> None:
        """Start a delivery for each idle destination that has an event."""
        self.note_awake()
        for name, queue in self._queues.items():
            while queue and name not in self.runner.running:
                event = next(iter(queue.values()))
                is_delivered = partial(self._history.is_delivered, event.id, name)
                if is_delivered():  # by another partition
                    del queue[event.id]
                    continue
                destination = self.destinations[name]
                self._sequence += 1
                command = alert_command(destination, event, self._origin(), self._sequence)
                on_done = partial(self._on_done, name, destination, event)
                self._interrupted.discard(name)
                self.runner.run(name, command, destination.time_limit, on_done, is_delivered)

    def _on_done(self, name: str, destination: Destination, event: Event, result: Ran) -> None:
        self.note_awake()
        problem = problem_of(result, destination)
        # A pause uses up the timeout, so the destination may be well. The event then stays in its queue.
        if not (problem and name in self._interrupted):
            self._finish(name, event, problem)

    def _finish(self, name: str, event: Event, problem: str) -> None:
        self._queues.get(name, {}).pop(event.id, None)
        if problem:
            advice = Advice.of(aisctl("alert", "test", name.partition("/")[0], purpose="to check it")).text
            self._context.log(LOG_ERR, f"Alert {name} failed: {problem}. Not sent: {event.text} {advice}")
        else:
            self._context.log(LOG_NOTICE, f"Alert {name} sent: {event.text}")
        self._publish(Finished(event.id, name, is_delivered=not problem))
