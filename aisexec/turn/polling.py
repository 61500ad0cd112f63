"""Polls clients when the token arrives, and delays the visit for them where that pays off."""

from __future__ import annotations

from collections.abc import Iterable

from aisexec.node.executive import Executive
from aisexec.services.durable.engine import Durable
from aisexec.turn._environment import Environment
from aisexec.turn.callers import Caller, Callers
from aisexec.turn.pacing import pause
from aisexec.turn.slow_readers import FAR_BEHIND, TOKEN_SHARE, Reader, SlowReaders
from aisexec.turn.starvation import Starvation
from aisexec_ipc.server.server import Server


class ClientPolling:
    """Carries out a token visit's waits for clients.

    The waits block instead of using the event loop, because nothing else may run before the token has left.
    """

    def __init__(self, executive: Executive, server: Server, environment: Environment) -> None:
        self._executive = executive
        self._durable = executive.services.get(Durable.id)
        self._server = server
        self._environment = environment
        self._slow_readers = SlowReaders()
        self._reader = Reader()
        self._starvation = Starvation(environment.run_delay)
        self._starved_pauses = 0
        self._callers = Callers(environment.run_delay)
        self.active = False
        """True while requests are taken for a visit; their effects are then carried out with the visit."""

    @property
    def waits_for_readers(self) -> int:
        """The number of times so far that the token was delayed for clients that read too slowly."""
        return self._slow_readers.pauses + self._starved_pauses

    def wait_for_readers(self) -> None:
        """Delay the token if this node's clients are falling behind in reading their events."""
        core = self._executive.core
        load = core.sent_by_all / core.settings.window_size
        waiting = self._server.queued_bytes
        longest = self._longest_wait() if waiting > FAR_BEHIND else 0.0
        if wait := self._slow_readers.pause(waiting, load, longest):
            self._environment.pause(wait)

    def _longest_wait(self) -> float:
        """Return the longest wait in seconds for the client farthest behind, or 0.0 if it is not reading."""
        core = self._executive.core
        last = max(self._server.waiting.values(), key=lambda conn: conn.waiting_bytes, default=None)
        if last is None or not self._reader.reads(last.id, last.stats.dispatched, self._environment.now()):
            return 0.0
        return core.settings.token * TOKEN_SHARE / max(1, len(core.memb))

    def wait_for_starved_reader(self) -> None:
        """Delay the token if a client that has a backlog of events and is reading it is starved of CPU."""
        now = self._environment.now()
        if self._starvation.is_due(now):
            reading = (conn.creds.pid for conn in self._server.waiting.values() if not conn.eager)
            self._starvation.look(next(reading, 0), now)
        if wait := self._starvation.pause(len(self._executive.totem.members)):
            self._starved_pauses += 1
            self._environment.pause(wait)

    def are_callers_starved(self, answered: Iterable[int], now: float) -> bool:
        """Return whether busy clients are starved of CPU. `answered` had a response since the last call."""
        there = self._server.connections
        callers: dict[int, Caller] = {client: there[client] for client in answered if client in there}
        for service in self._executive.services.values():
            callers.update(service.take_pipelines())
        return self._callers.look(callers, now)

    def waited_for_callers(self, so_far: float) -> bool:
        """Wait for busy clients' next calls if worthwhile, and return whether it waited.

        `so_far` is the seconds that this visit has already taken.
        """
        wait = self._callers.pause(so_far, len(self._executive.totem.members))
        if wait:
            self._environment.pause(wait)
        return wait > 0

    def waited(self, taken: int, since: float) -> bool:
        """Wait for more requests if the clients are streaming, and return whether it waited.

        `taken` requests arrived in the `since` seconds since requests were last taken at a visit.
        """
        executive, totem = self._executive, self._executive.totem
        wait = pause(taken, since, totem.frames_waiting(), executive.core.visit_max(), len(totem.members))
        if wait:
            self._environment.pause(wait)
        return wait > 0

    def is_disk_awaited(self) -> bool:
        """Return whether a commit waits for the progress of this node's disk."""
        return isinstance(self._durable, Durable) and self._durable.awaits_own_disk

    def take_requests(self) -> int:
        """Have the server take requests of any kind until the visit is full. Return their number."""
        executive, server = self._executive, self._server
        self.active = True
        try:
            taken = server.poll()
            while server.has_more and executive.totem.frames_waiting() < executive.core.visit_max():
                more = server.poll()
                if not more:
                    break
                taken += more
        finally:
            self.active = False
        return taken
