"""Schedules clients' requests round robin, with a bounded number and time per turn.

Requests that the handler cannot accept are deferred, and clients that made no progress are served first when
there is room again.  So a flooding client delays only itself: its requests stay in its own ring, and it gets
TRY_AGAIN when that is full.  The backlog of a disconnected client takes its turns like any other client.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable
from typing import Protocol

from aisexec_ipc.layouts.headers import REQUEST_HEADER
from aisexec_ipc.limits import REFUSALS_PER_TURN, TURN_TIME
from aisexec_ipc.server import backlogs
from aisexec_ipc.server._state import RequestsState
from aisexec_ipc.server.connection import DISCONNECTED, Connection
from aisexec_ipc.server.stats import CutOff, ServerStats


class RequestHandler(Protocol):
    """The part of `server.Handler` that accepts requests."""

    def requests(self, conn: Connection, messages: list[bytes], deadline: float) -> int: ...


class Requests(RequestsState):
    """The scheduler of clients' requests.

    `watch` is called when a connection's `stopped` changes, since a stopped connection's socket is not read.
    `failed` is called with any exception that the handler raises.
    """

    def __init__(
        self,
        handler: RequestHandler,
        watch: Callable[[Connection], None],
        failed: Callable[[Exception], None],
        stats: ServerStats,
        clock: Callable[[], float],
    ) -> None:
        self._handler = handler
        self._watch = watch
        self._failed = failed
        self._stats = stats
        self._clock = clock
        self.queue = deque()
        self.without_room = {}
        self.has_room = True
        self._deadline = 0.0
        self.taken = 0
        self.handled = 0
        """The number of requests accepted since the server last reset this counter."""

    @property
    def stopped(self) -> bool:
        """True if any client's requests are deferred."""
        return bool(self.without_room)

    @property
    def waiting(self) -> bool:
        """True if any client has requests left for the next turn."""
        return bool(self.queue)

    def start_turn(self) -> None:
        """Start this turn's time budget."""
        self._deadline = self._clock() + TURN_TIME

    def ready(self, conn: Connection) -> None:
        """Queue a connection whose socket is readable."""
        if not conn.queued and not conn.stopped:
            conn.queued = True
            self.queue.append(conn)

    def serve(self) -> None:
        """Serve each queued client once, until the turn's time budget is used up."""
        queue = self.queue
        for _ in range(len(queue)):
            if not queue:  # the handler has stopped the server
                break
            conn = queue.popleft()
            conn.queued = False
            if conn.close_reason is None or conn.draining:
                self._serve(conn)
            if queue and self._clock() >= self._deadline:
                self._stats.turns_cut += 1
                break

    def serve_last(self, conn: Connection) -> None:
        """Serve one last share of a disconnected client's requests, of any kind.  See also `drain`."""
        if not conn.stopped:
            self._serve(conn)

    def drain(self, conn: Connection) -> bool:
        """Begin to work off a disconnected client's backlog.  Return False if it has none.

        The connection is passed to its owner's `schedule_close` again at the end of the backlog.
        """
        if not backlogs.load_next(conn, conn.per_turn):
            return False
        conn.draining = True
        conn.stopped = False
        conn.unread = 0
        self.ready(conn)
        return True

    def resume(self) -> None:
        """Retry the deferred clients, because the handler may have room again."""
        waiting = list(self.without_room.values())
        served: dict[int, Connection] = {}
        self.has_room = True
        refusals = 0
        for conn in waiting:
            if refusals >= REFUSALS_PER_TURN or self._clock() >= self._deadline:
                break
            if conn.close_reason is not None and not conn.draining:
                continue
            conn.stopped = False
            if self._serve(conn):
                served[conn.id] = conn
            else:
                refusals += 1
            if not conn.stopped:
                self._watch(conn)
        # Clients that made no progress keep their order at the front.  Those that were served go last.
        order = [conn for conn in waiting if conn.id not in served] + list(served.values())
        self.without_room = {
            conn.id: conn for conn in order if conn.stopped and (conn.close_reason is None or conn.draining)
        }
        self.has_room = not self.without_room

    def forget(self, conn: Connection) -> None:
        """Remove a closed connection from the queues."""
        if self.without_room.pop(conn.id, None) is not None:
            self.has_room = not self.without_room
        if conn.queued:
            self.queue.remove(conn)
            conn.queued = False

    # ------------------------------------------------------------- one client

    def _serve(self, conn: Connection) -> int:
        """Pass one turn's share of a client's requests to the handler, and return how many it accepted."""
        if conn.draining and not conn.held and not backlogs.load_next(conn, conn.per_turn):
            conn.draining = False
            conn.owner.schedule_close(conn)
            return 0
        messages, conn.held = conn.held, []
        if not messages and not conn.draining:
            messages = self._read(conn)
        try:
            taken = self._submit(conn, messages) if messages else 0
        except Exception as error:
            # Close the client, which would otherwise wait forever and has lost its later requests.  Do not
            # re-raise, because gevent would then stop watching all clients.
            conn.close("internal error while handling its request", CutOff.FAULT)
            self._failed(error)
            self.handled += 1  # so that the handler's turn_over runs for the earlier requests
            if conn.draining:
                conn.draining = False
                conn.owner.schedule_close(conn)
            return 0
        self.handled += taken
        self.taken += taken
        if conn.close_reason is not None and not conn.draining:
            return taken
        if taken < len(messages):
            conn.held = messages[taken:]
            if taken and self._clock() >= self._deadline:
                self.ready(conn)
                return taken
        self._defer_or_requeue(conn, taken)
        return taken

    def _submit(self, conn: Connection, messages: list[bytes]) -> int:
        if min(map(len, messages)) >= REQUEST_HEADER.size:
            return self._handler.requests(conn, messages, self._deadline)
        short = next(n for n, message in enumerate(messages) if len(message) < REQUEST_HEADER.size)
        taken = self._handler.requests(conn, messages[:short], self._deadline) if short else 0
        if taken == short:
            conn.close(f"request of {len(messages[short])} bytes")
        return taken

    def _defer_or_requeue(self, conn: Connection, taken: int) -> None:
        if conn.held or (conn.unread and not taken):
            self.has_room = False
            self._stats.put_off += 1
            conn.stats.overload += 1
            conn.stopped = True
            self.without_room[conn.id] = conn
            self._watch(conn)
        elif conn.unread or conn.draining:
            self.ready(conn)

    def _read(self, conn: Connection) -> list[bytes]:
        if not conn.unread:
            try:
                conn.unread = len(conn.sock.recv(conn.per_turn))
            except BlockingIOError:
                return []
            except OSError as error:
                conn.close(f"{DISCONNECTED} ({error.strerror})")
                return []
            if conn.unread == 0:
                conn.close(DISCONNECTED)
                return []
        messages = conn.read_requests(self.has_room)
        if conn.waiting() and not conn.has_backlog():
            conn.retry()
        return messages
