"""Clients between two visits of the token: polled when it comes, while a visit waits for more of them."""

from __future__ import annotations

from collections.abc import Iterable

from aisexec.node.executive import Executive
from aisexec.turn._environment import Environment
from aisexec.turn.callers import Callers
from aisexec.turn.pacing import pause
from aisexec.turn.slow_readers import FAR_BEHIND, TOKEN_SHARE, Reader, SlowReaders
from aisexec.turn.starvation import Starvation
from aisexec_ipc.server.server import Server


class ClientPolling:
    """What a visit of the token waits for; the waiting itself is not left to the loop.

    Nothing else is to be done before the token has gone.
    """

    def __init__(self, executive: Executive, server: Server, environment: Environment) -> None:
        self._executive = executive
        self._server = server
        self._environment = environment
        self._slow_readers = SlowReaders()
        self._reader = Reader()
        self._starvation = Starvation(environment.run_delay)
        self._starved_pauses = 0
        self._callers = Callers(environment.run_delay)
        self.active = False
        """Requests are being taken for a visit: what comes of them is carried out with it."""

    @property
    def waits_for_readers(self) -> int:
        """Since start."""
        return self._slow_readers.pauses + self._starved_pauses

    def wait_for_readers(self) -> None:
        """Programs of this node have not read what waits for them."""
        core = self._executive.core
        load = core.sent_by_all / core.settings.window_size
        waiting = self._server.queued_bytes
        longest = self._patience() if waiting > FAR_BEHIND else 0.0
        if wait := self._slow_readers.pause(waiting, load, longest):
            self._environment.pause(wait)

    def _patience(self) -> float:
        """Seconds to wait at most for who is farthest behind; 0.0: it does not read."""
        core = self._executive.core
        last = max(self._server.waiting.values(), key=lambda conn: conn.waiting_bytes, default=None)
        if last is None or not self._reader.reads(last.id, last.stats.dispatched, self._environment.now()):
            return 0.0
        return core.settings.token * TOKEN_SHARE / max(1, len(core.memb))

    def let_them_read(self) -> None:
        """A program of this node has much to read, and goes on reading: does it get a processor?"""
        now = self._environment.now()
        if self._starvation.is_due(now):
            reading = (conn.creds.pid for conn in self._server.waiting.values() if not conn.eager)
            self._starvation.look(next(reading, 0), now)
        if wait := self._starvation.pause(len(self._executive.totem.members)):
            self._starved_pauses += 1
            self._environment.pause(wait)

    def are_crowded(self, answered: Iterable[int], now: float) -> bool:
        """Do programs that call again and again wait for a processor?  answered: clients, since last time."""
        there = self._server.connections
        return self._callers.look({client: there[client] for client in answered if client in there}, now)

    def waited_for_callers(self, so_far: float) -> bool:
        """They may be about to call again: then wait for them.  so_far: seconds of this visit."""
        wait = self._callers.pause(so_far, len(self._executive.totem.members))
        if wait:
            self._environment.pause(wait)
        return wait > 0

    def waited(self, taken: int, since: float) -> bool:
        """`taken` of the clients' requests are here; more of them may come soon: then wait for them.

        since: seconds from the last visit that took any.
        """
        executive, totem = self._executive, self._executive.totem
        wait = pause(taken, since, totem.frames_waiting(), executive.core.visit_max(), len(totem.members))
        if wait:
            self._environment.pause(wait)
        return wait > 0

    def take_requests(self) -> int:
        """Of all kinds, as many as there are, until they fill the visit."""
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
