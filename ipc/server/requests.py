"""Whose requests are handled when: each client in its turn, a bounded amount and time a turn.

What is handed in and finds no room stays with its client, and whoever got nothing comes first when
there is room again.  So a client that floods waits for itself and not for the others, and what it
has not been rid of stays in its own ring, where it finds no more room (TRY_AGAIN).
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Protocol

from aisexec_ipc.layouts.headers import REQUEST_HEADER
from aisexec_ipc.limits import (
    REFUSALS_PER_TURN,
    REQUESTS_PER_TURN,
    TURN_TIME,
)
from aisexec_ipc.server._state import RequestsState
from aisexec_ipc.server.connection import DISCONNECTED, Connection
from aisexec_ipc.server.stats import CutOff, ServerStats


class Taker(Protocol):
    """The part of `ipc.server.server.Handler` that is needed here."""

    def requests(self, conn: Connection, messages: list[bytes], deadline: float) -> int: ...


class Requests(RequestsState):
    """`watch` is told when a connection's `stopped` has changed: its socket need not be read then.

    `failed` is told what the taker has raised.
    """

    def __init__(
        self,
        taker: Taker,
        watch: Callable[[Connection], None],
        failed: Callable[[Exception], None],
        stats: ServerStats,
        clock: Callable[[], float],
    ) -> None:
        self._taker = taker
        self._watch = watch
        self._failed = failed
        self._stats = stats
        self._clock = clock
        self.queue = deque()
        self.without_room = {}
        self.has_room = True
        self._deadline = 0.0
        self.taken = 0
        self.per_turn = REQUESTS_PER_TURN
        self.handled = 0
        """How many were handed in since this was last set to 0."""

    @property
    def stopped(self) -> bool:
        """Some clients wait for room."""
        return bool(self.without_room)

    @property
    def waiting(self) -> bool:
        """Some clients have more, for the next turn."""
        return bool(self.queue)

    def start_turn(self) -> None:
        """The time of the turn runs from here."""
        self._deadline = self._clock() + TURN_TIME

    def ready(self, conn: Connection) -> None:
        """There is something on its socket."""
        if not conn.queued and not conn.stopped:
            conn.queued = True
            self.queue.append(conn)

    def serve(self) -> None:
        """Each client that is ready once, as far as the time goes."""
        queue = self.queue
        for _ in range(len(queue)):
            if not queue:  # the handler has stopped the server
                break
            conn = queue.popleft()
            conn.queued = False
            if conn.doomed is None:
                self._serve(conn)
            if queue and self._clock() >= self._deadline:
                self._stats.turns_cut += 1
                break

    def serve_last(self, conn: Connection) -> None:
        """The client has hung up: what it sent before counts, as much as one turn takes."""
        if not conn.stopped:
            self._serve(conn)

    def resume(self) -> None:
        """There may be room again."""
        waiting = list(self.without_room.values())
        served: dict[int, Connection] = {}
        self.has_room = True
        refusals = 0
        for conn in waiting:
            if refusals >= REFUSALS_PER_TURN or self._clock() >= self._deadline:
                break
            if conn.doomed is not None:
                continue
            conn.stopped = False
            if self._serve(conn):
                served[conn.id] = conn
            else:
                refusals += 1
            if not conn.stopped:
                self._watch(conn)
        # Who got nothing keeps its place, before those who were not asked; the others come last.
        order = [conn for conn in waiting if conn.id not in served] + list(served.values())
        self.without_room = {conn.id: conn for conn in order if conn.stopped and conn.doomed is None}
        self.has_room = not self.without_room

    def forget(self, conn: Connection) -> None:
        """It is closed."""
        if self.without_room.pop(conn.id, None) is not None:
            self.has_room = not self.without_room
        if conn.queued:
            self.queue.remove(conn)

    # ------------------------------------------------------------- one client

    def _serve(self, conn: Connection) -> int:
        """Hand in what the client has, no more than one turn's share; how many were taken."""
        messages, conn.held = conn.held, []
        if not messages:
            messages = self._read(conn)
        try:
            taken = self._hand_in(conn, messages) if messages else 0
        except Exception as error:
            # It would wait for an answer for ever, and what came behind is lost.  The others go on: raised
            # through here it would end the watching of all clients.
            conn.close("internal error while its request was handled", CutOff.FAULT)
            self._failed(error)
            self.handled += 1  # the turn is over for what was handed in before
            return 0
        self.handled += taken
        self.taken += taken
        if conn.doomed is not None:
            return taken
        if taken < len(messages):
            conn.held = messages[taken:]
            if taken and self._clock() >= self._deadline:
                self.ready(conn)
                return taken
        self._stop_or_go_on(conn, taken)
        return taken

    def _hand_in(self, conn: Connection, messages: list[bytes]) -> int:
        if min(map(len, messages)) >= REQUEST_HEADER.size:
            return self._taker.requests(conn, messages, self._deadline)
        short = next(n for n, message in enumerate(messages) if len(message) < REQUEST_HEADER.size)
        taken = self._taker.requests(conn, messages[:short], self._deadline) if short else 0
        if taken == short:
            conn.close(f"request of {len(messages[short])} bytes")
        return taken

    def _stop_or_go_on(self, conn: Connection, taken: int) -> None:
        if conn.held or (conn.unread and not taken):
            self.has_room = False
            self._stats.put_off += 1
            conn.stats.overload += 1
            conn.stopped = True
            self.without_room[conn.id] = conn
            self._watch(conn)
        elif conn.unread:
            self.ready(conn)

    def _read(self, conn: Connection) -> list[bytes]:
        if not conn.unread:
            try:
                conn.unread = len(conn.sock.recv(self.per_turn))
            except BlockingIOError:
                return []
            except OSError as error:
                conn.close(f"{DISCONNECTED} ({error.strerror})")
                return []
            if conn.unread == 0:
                conn.close(DISCONNECTED)
                return []
        messages = conn.read_requests(self.has_room)
        if conn.waiting() and not conn.has_plenty():
            conn.retry()
        return messages
