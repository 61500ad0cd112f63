"""Runs the actions of each OCF resource one at a time, as Pacemaker does and as agents assume.

A unit's tasks, periodic monitors, notifications and the search for strays all request actions independently.
Every request reaches the guard through `SerialActions`, so these callers need not coordinate.

A node runs one action at a time for each resource, so `stop` waits until `monitor` has finished, unless the
lease has expired. <!-- promise: amf-one-action -->
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from aisexec.services.base.programs import NODE_CHECK_PREFIX, Command, ProgramEvent, Programs, Ran, Stopped
from aisexec.services.failover.amf.drivers import ocf
from aisexec.services.failover.amf.limits import AGENT_ACTIONS_MAX
from aisexec_ipc.structure import NamedTuple

_FOR_RUNNING_RESOURCES: Final = ("monitor", "notify")
"""The actions that are dropped from a resource's queue when the resource has stopped."""

_CHANGING: Final = ("promote", "demote", "notify")

INTERRUPTIBLE_PREFIX: Final = f"{NODE_CHECK_PREFIX}repeated action of "
"""An action that runs under this prefix and its component's name gives way to all others but monitors.

The guard can kill only all that runs under one name, and holds nothing for a name with a node check's prefix.
"""

INTERRUPT_TIMEOUT: Final = 1.0
"""The seconds between SIGTERM and SIGKILL for an interrupted action."""


class _Request(NamedTuple):
    number: int
    resource: str
    action: str
    send: Callable[[], None]
    interruptible_as: str = ""
    """The name under which the guard runs an interruptible action."""


class SerialActions:
    """A wrapper around `Programs` that delays an agent's action until the previous one has finished."""

    def __init__(
        self, programs: Programs, dispatch: Callable[[Any], None], *, on_changed: Callable[[str], None]
    ) -> None:
        self._programs = programs
        self._dispatch = dispatch
        self._queues: dict[str, deque[_Request]] = {}
        """The requests of each OCF resource, by component name. The guard is executing the first."""
        self._executing: dict[int, deque[_Request]] = {}
        """Maps the number of each request that the guard is executing to the queue that the request heads."""
        self.on_action: Callable[[str], None] = lambda resource: None
        """Gets the component's name before an agent's action is sent or queued."""
        self._on_changed = on_changed
        """Gets the component's name after an action that may have changed a running resource."""

    def is_acting(self, resource: str) -> bool:
        """Return True if the guard is executing an action of the OCF resource with this component name."""
        return bool(self._queues.get(resource))

    def __getattr__(self, name: str) -> Any:
        """Pass the requests that never run an agent straight to the guard."""
        return getattr(self._programs, name)

    def run(self, number: int, component: str, command: Command, timeout: float) -> None:
        """Run a command. An agent's action waits for the earlier actions of the same resource."""
        send = partial(self._programs.run, number, component, command, timeout)
        resource = ocf.component_of(command)
        if not resource:
            send()
            return
        self.on_action(resource)
        queue = self._queues.setdefault(resource, deque())
        action = command.argv[-1]
        if action == "notify" and len(queue) >= AGENT_ACTIONS_MAX:  # only notifications can pile up
            self._dispatch(Ran(number, 1, False, "too many actions are waiting"))
        else:
            name = component if component.startswith(INTERRUPTIBLE_PREFIX) else ""
            self._submit(queue, _Request(number, resource, action, send, name))

    def stop(self, number: int, component: str, timeout: float, *, asked: bool = False) -> None:
        """Stop a component. The stop of an OCF resource waits for the resource's earlier actions."""
        send = partial(self._programs.stop, number, component, timeout, asked=asked)
        if component in self._queues:
            self._submit(self._queues[component], _Request(number, component, "stop", send))
        else:
            send()

    def on_event(self, event: ProgramEvent) -> None:
        """Dispatch an event from the guard. If it ends an action, send the next action of that resource."""
        skipped = []
        finished = None
        if isinstance(event, Ran | Stopped) and event.number in self._executing:
            queue = self._executing.pop(event.number)
            finished = queue.popleft()
            assert finished.number == event.number, "the guard executes only the first request of a queue"
            if isinstance(event, Stopped) and finished.interruptible_as:
                event = Ran(event.number, 1, False, "it was interrupted")
            elif isinstance(event, Stopped) and not event.problem:
                skipped = [one for one in queue if one.action in _FOR_RUNNING_RESOURCES]
                for one in skipped:
                    queue.remove(one)
            if queue:
                self._send_first(queue)
        self._dispatch(event)
        if finished is not None and finished.action in _CHANGING:
            self._on_changed(finished.resource)
        for one in skipped:
            self._dispatch(Ran(one.number, ocf.NOT_RUNNING, False, ""))

    def clear(self) -> None:
        """Forget all requests, because the guard has stopped everything and does not answer them."""
        self._queues.clear()
        self._executing.clear()

    def _submit(self, queue: deque[_Request], request: _Request) -> None:
        queue.append(request)
        if len(queue) == 1:
            self._send_first(queue)
        elif sum(map(_is_urgent, queue)) == 1 and _is_urgent(request):
            self._interrupt_first(queue)

    def _send_first(self, queue: deque[_Request]) -> None:
        self._executing[queue[0].number] = queue
        queue[0].send()
        if any(map(_is_urgent, queue)):
            self._interrupt_first(queue)

    def _interrupt_first(self, queue: deque[_Request]) -> None:
        """Kill the running action if it is interruptible. `Stopped` then ends it, unless `Ran` is earlier."""
        if name := queue[0].interruptible_as:
            self._programs.stop(queue[0].number, name, INTERRUPT_TIMEOUT)


def _is_urgent(request: _Request) -> bool:
    return request.action != "monitor" and not request.interruptible_as
