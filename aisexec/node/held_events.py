"""Holds back the events for clients from a configuration change until synchronisation completes.

A client thus learns of a new membership only when every service answers from the new state, and no service
needs to know how far the others are. For exceptions, see `Executive.decide_quorum` and `holds_events`.
"""

from __future__ import annotations

from typing import cast

from aisexec.limits import HELD_EVENTS_MAX
from aisexec.node._state import NodeState
from aisexec.node.effects import Event, EventEffect, Events


class HeldEvents:
    """Manages the list `NodeState.held`, to which compiled code adds batches of events, too."""

    def __init__(self, state: NodeState) -> None:
        self._state = state
        self._exempt_sockets: frozenset[str] = frozenset()
        """The sockets whose clients get their events at once."""

    def begin(self) -> None:
        """Start holding events, unless that has already begun."""
        state = self._state
        if state.held is None:
            state.held = []
            state.multicasts.batch = None  # Later events must not join a batch that is not held.

    def hold(self, event: EventEffect) -> bool:
        """Hold an event back. Return False if the caller has to emit it instead."""
        state = self._state
        if state.held is None or self._is_exempt(event):
            return False
        state.multicasts.batch = None
        state.held.append(event)
        if len(state.held) > HELD_EVENTS_MAX:
            self.release()
            self.begin()
        return True

    def _is_exempt(self, event: EventEffect) -> bool:
        if not isinstance(event, Event | Events):
            return False
        # All receivers of an event are clients of the same service.
        for client_id in (event.client,) if isinstance(event, Event) else event.clients:
            if (known := self._state.clients.get(client_id)) is not None:
                _, service = known
                return service.socket in self._exempt_sockets or not service.holds_events
        return False

    def exempt(self, sockets: frozenset[str]) -> list[EventEffect]:
        """Stop holding the events for the clients of these sockets.

        Return the events that the caller has to emit again, so that those already held go first, in order.
        """
        self._exempt_sockets = sockets
        held = self._state.held
        if not (sockets and held):
            return []
        self._state.held = []
        return cast("list[EventEffect]", held)

    def release(self) -> None:
        """Stop holding events, and append the held ones to the pending effects."""
        state = self._state
        held = state.held
        state.held = None
        state.collect()
        state.effects += held or ()
        state.multicasts.batch = None
