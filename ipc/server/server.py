"""The server side of libqb's IPC: it accepts clients and serves all of them in turns of the event loop.

All client sockets are in one epoll set, and the loop watches only that set's descriptor.  So one wake-up
yields every ready client, and their requests are handled in a batch (see the `requests` module).  It also
detects the exit of a client whose requests are deferred: epoll always reports HUP, which libev's watchers
cannot do.
"""

from __future__ import annotations

import errno
import os
import select
import socket
from collections import Counter, deque
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from functools import partial
from itertools import islice
from time import monotonic
from typing import Protocol

from aisexec_ipc.handshake import Handshake, HandshakeError
from aisexec_ipc.limits import (
    BACKLOGS_MAX,
    CLIENTS_MAX,
    CLIENTS_PER_PROCESS_MAX,
    CLIENTS_RESERVED,
    CLOSING_TIME,
    EVENT_RETRIES_PER_TURN,
    EVENT_RETRY_MAX,
    EVENT_RETRY_MIN,
    QUEUES_TOTAL_BYTES_MAX,
    RING_BYTES_RESERVED,
    RING_SHARE_RESERVED,
)
from aisexec_ipc.ringset import Credentials, RingSet
from aisexec_ipc.server import backlogs
from aisexec_ipc.server._state import ServerState
from aisexec_ipc.server.acceptor import READ, Acceptor, Poll
from aisexec_ipc.server.connection import DISCONNECTED, Connection, process_name
from aisexec_ipc.server.log import DEBUG, ERROR, WARNING, LimitedLog, Log
from aisexec_ipc.server.requests import Requests
from aisexec_ipc.server.stats import CutOff, Refusal, ServerStats
from aisexec_ipc.zerocopy import BufferCount

HUNG_UP = select.EPOLLHUP | select.EPOLLERR | select.EPOLLRDHUP
LOOP_READ = 1  # libev's EV_READ

CLOSE_MORE = "close more"
"""The name of the timer that continues closing clients when one turn had too little time."""

SERVER_STOPS = "server stops"
NORMAL_CLOSE_REASONS = (DISCONNECTED, SERVER_STOPS)
"""The reasons for a disconnect that are normal, and are logged only at debug level."""


NON_URGENT_TIMERS = frozenset({"handshakes", "accept", "retry", "refill"})
"""The names of the timers that do not make the server count as busy."""

CLOSE_DELAY_MAX = 0.25
"""The most seconds by which a process's events delay the close of its locks.  It may still be publishing."""

CLOSE_DELAY_STEP = 0.001


def refill_delay(before: float, left: float) -> float:
    """Return the delay until the next refill of the event rings, aiming to find them largely empty.

    `left` is the fraction of the last refill that the fastest client had not yet read.
    """
    if left > 0.75:
        return min(2 * before, EVENT_RETRY_MAX)
    return before if left > 0.5 else max(before / 4, EVENT_RETRY_MIN)


class Watcher(Protocol):
    """A gevent loop watcher."""

    def start(self, callback: Callable[[], object]) -> object: ...
    def stop(self) -> object: ...
    def close(self) -> object: ...


class Loop(Protocol):
    """The part of `gevent.get_hub().loop` that the server uses."""

    def io(self, fd: int, events: int) -> Watcher: ...
    def timer(self, after: float) -> Watcher: ...
    def run_callback(self, func: Callable[[], object]) -> object: ...


class Handler(Protocol):
    """The application behind the server.  Its methods run in the gevent hub and must not block."""

    def admit(self, service: str, creds: Credentials) -> int:
        """Return 0 to admit a client, or the errno to refuse it with."""

    def opened(self, conn: Connection) -> None:
        """Called when a client has completed its handshake.  Requests may follow."""

    def requests(self, conn: Connection, messages: list[bytes], deadline: float) -> int:
        """Handle one or more whole requests of a connection, in order, and return how many were accepted.

        The rest are offered again before any later request of the connection.  If `deadline` (on the server's
        clock; not checked for the first request) has passed, that happens in the next turn.  Otherwise they
        are deferred until `Server.resume` is called.
        """

    def turn_over(self) -> None:
        """Called after all requests of a turn have been passed to the handler."""

    def hung_up(self, conn: Connection) -> None:
        """Called when a client has disconnected with a backlog.  Its requests follow, and then `closed`."""

    def closed(self, conn: Connection) -> None:
        """Called exactly once for each opened connection, after it has been closed."""


class Server(ServerState):
    """Serves `services`, such as "cpg", to libqb clients in this network namespace.

    run_dir: the directory in which the ring directories are created.
    failed: called with an unhandled exception.  Without it, the exception reaches the loop, which then stops
    calling the server.
    sysv: use System V semaphores, which only libais clients support.
    is_application: returns True for a client that cannot use the reserve of connections and shared memory.
    clock, make_poll: replaced by the simulator.
    """

    def __init__(
        self,
        loop: Loop,
        services: Sequence[str],
        handler: Handler,
        *,
        log: Log,
        sysv: bool = False,
        run_dir: str = "/dev/shm",
        failed: Callable[[Exception], object] | None = None,
        is_application: Callable[[Credentials], bool] = lambda creds: False,
        clock: Callable[[], float] = monotonic,
        make_poll: Callable[[], Poll] = select.epoll,
    ) -> None:
        self._loop = loop
        self._services = tuple(services)
        self._handler = handler
        self._log = LimitedLog(log)
        self._sysv = sysv
        self._run_dir = run_dir
        self._end = failed
        self._is_application = is_application
        self._clock = clock
        self._make_poll = make_poll
        self.stats = ServerStats()
        self.buffers = BufferCount()
        self.connections = {}
        self._by_process: Counter[int] = Counter()
        self.requests = Requests(handler, self._on_deferral_changed, self._failed, self.stats, clock)
        self._backlogs: dict[str, set[int]] = {service: set() for service in self._services}
        """The ids of the disconnected clients that stay in `connections` for their backlogs, by service."""
        self._delayed: dict[int, tuple[float, list[Connection]]] = {}
        """The disconnected clients by id whose close follows other connections' requests, and since when."""
        self._next_id = 1
        self._levels = dict.fromkeys(self._services, 0)
        self.by_fd = {}
        self._acceptor: Acceptor | None = None
        self.pending_notifications = []
        self.closing = deque()
        self.waiting = {}
        self.eager = 0
        self._clients_watcher: Watcher | None = None
        self.waits_for_poll = False
        self._stale_masks: dict[int, Connection] = {}
        self.queued_bytes = 0
        self._retry_after = self._refill_after = EVENT_RETRY_MIN
        self.flush_scheduled = False
        self.flush_follows = False
        self._in_turn = False
        self._closes = False
        self.fast_path: Callable[[], bool] | None = None
        """A fast path that is tried first when clients are ready.  It returns True if it has served them."""
        self._timers: dict[str, Watcher] = {}
        self.urgent_timers = 0
        self._watchers: list[Watcher] = []
        self._epoll: Poll | None = None
        self._space: Poll | None = None

    @property
    def active_count(self) -> int:
        """The number of connected clients."""
        return len(self.connections)

    # ------------------------------------------------------------- start and stop

    def start(self) -> None:
        """Listen for every service.  Raises OSError, which names the service if its address is in use."""
        self.watch()
        assert self._epoll is not None
        try:
            self._acceptor = Acceptor(self._services, self._epoll, self, self._log)
        except OSError:
            self.stop()
            raise

    def watch(self) -> None:
        """Start serving connections without listening for new ones."""
        assert self._epoll is None, "started twice"
        self._epoll = self._make_poll()
        self._space = self._make_poll()
        self._clients_watcher = self._watch(self._epoll, self._on_clients_ready)
        self._watch(self._space, self._on_client_read)

    def stop(self) -> None:
        """Close all connections at once.  Clients lose the events that they have not received; see `idle`."""
        if self._epoll is None or self._space is None:
            return
        for conn in list(self.connections.values()):
            conn.close(SERVER_STOPS)
            if conn.draining or conn.id in self._delayed:
                self.closing.append(conn)
        while self.closing:
            self._close(self.closing.popleft())
        self._stop_watching()

    def _stop_watching(self) -> None:
        if self._epoll is None or self._space is None:
            return  # the handler has called `stop` again while a connection was being closed
        if self._acceptor is not None:
            self._acceptor.close()
            self._acceptor = None
        for watcher in [*self._watchers, *self._timers.values()]:
            watcher.stop()
            watcher.close()
        self._clients_watcher = None
        self._watchers.clear()
        self._timers.clear()
        self.urgent_timers = 0
        self._epoll.close()
        self._space.close()
        self._epoll = self._space = None

    def idle(self) -> bool:
        """Return whether all clients have read all their events, so that stopping loses none."""
        return all(conn.idle() for conn in self.connections.values())

    def _watch(self, epoll: Poll, callback: Callable[[], None]) -> Watcher:
        watcher = self._loop.io(epoll.fileno(), LOOP_READ)
        watcher.start(partial(self._guarded, callback))
        self._watchers.append(watcher)
        return watcher

    def _guarded(self, callback: Callable[[], None]) -> None:
        try:
            callback()
        except Exception as error:
            if self._end is None:
                raise
            self._end(error)

    def wait_for_poll(self, waits: bool) -> None:
        """Choose whether clients are served only by `poll` (True), or also when their sockets become ready.

        A wake-up per request is the main cost of a busy client, so the handler can poll at a better moment.
        """
        if waits != self.waits_for_poll and self._clients_watcher is not None:
            self.waits_for_poll = waits
            if waits:
                self._clients_watcher.stop()
                return
            stale, self._stale_masks = self._stale_masks, {}
            for conn in stale.values():
                self.set_interest(conn)
            self._clients_watcher.start(partial(self._guarded, self._on_clients_ready))

    @property
    def has_more(self) -> bool:
        """True if some clients had requests left at the end of the last turn."""
        return self.requests.waiting

    @property
    def descriptor(self) -> int:
        """A descriptor that is readable when a client is ready, or -1 if the server is stopped."""
        return -1 if self._epoll is None else self._epoll.fileno()

    def poll(self) -> int:
        """Serve the clients now, and return the number of requests accepted."""
        before = self.requests.taken
        self._turn()
        return self.requests.taken - before

    def after(self, name: str, delay: float, callback: Callable[[], None]) -> None:
        """Call `callback` after `delay` seconds, unless a timer with this name is already running."""
        if name in self._timers or self._epoll is None:
            return

        def expired() -> None:
            self._timers.pop(name).close()
            self.urgent_timers -= urgent
            callback()

        urgent = name not in NON_URGENT_TIMERS
        self.urgent_timers += urgent
        self._timers[name] = timer = self._loop.timer(delay)
        timer.start(expired)

    def _cancel(self, name: str) -> None:
        """Cancel a timer.  It must be a non-urgent one, because `urgent_timers` is not updated."""
        if timer := self._timers.pop(name, None):
            timer.stop()
            timer.close()

    # ------------------------------------------------------------- one turn

    def _on_clients_ready(self) -> None:
        if self.fast_path is None or not self.fast_path():
            self._turn()

    def _turn(self) -> None:
        if self._epoll is None:
            return
        self._begin_turn()
        try:
            for fd, mask in self._epoll.poll(0):
                conn = self.by_fd.get(fd)
                if conn is not None:
                    self._client_ready(conn, mask)
                elif self._acceptor is not None:
                    self._acceptor.ready(fd)
            self.requests.serve()
        finally:
            self._end_turn()

    def resume(self) -> None:
        """Retry the deferred requests, because the handler may have room again."""
        if self._epoll is None or not self.requests.stopped:
            return
        if self._in_turn:
            self.after("resume", 0.0, self.resume)
            return
        self._begin_turn()
        try:
            self.requests.resume()
        finally:
            self._end_turn()

    def _failed(self, error: Exception) -> None:
        """Raise `error` in a separate loop callback, because gevent stops a watcher whose callback raises."""

        def report() -> None:
            raise error

        self._loop.run_callback(report)

    def _begin_turn(self) -> None:
        self._in_turn = True
        self.requests.start_turn()
        if self._acceptor is not None:
            self._acceptor.start_turn()

    def _end_turn(self) -> None:
        try:
            if handled := self.requests.handled:
                self.requests.handled = 0
                self.stats.requests_per_turn.add(handled)
                self._handler.turn_over()
        finally:
            self._in_turn = False
            self.flush()
        if self.requests.waiting:
            self.after("again", 0.0, self._turn)

    def flush(self) -> None:
        """Send each client's pending notifications with one send, and close the failed connections.

        If the handler calls this during one of the server's turns, it only sends the notifications.
        """
        pending, self.pending_notifications = self.pending_notifications, []
        for conn in pending:
            self.stats.events_per_notification.add(conn.unnotified)
            if not conn.announce():
                conn.blocked = True
                self.set_interest(conn)
        if self.closing and not self._in_turn:
            self._close_pending()

    def _close_pending(self) -> None:
        """Close as many pending connections as the time budget allows, and the rest in later turns."""
        if self._closes or CLOSE_MORE in self._timers:
            return  # the handler's `closed` calls flush, which leads here again
        deadline = self._clock() + CLOSING_TIME
        self._closes = True
        try:
            while self.closing:
                self._close(self.closing.popleft(), keeps_backlog=True)
                if self._clock() >= deadline:
                    break
        finally:
            self._closes = False
        if self.closing:
            self.after(CLOSE_MORE, 0.0, self._close_pending)

    def _client_ready(self, conn: Connection, mask: int) -> None:
        if conn.close_reason is not None:
            return  # it is about to be closed
        if mask & select.EPOLLOUT and conn.announce():
            conn.blocked = False
            self.set_interest(conn)
        if mask & HUNG_UP:
            if mask & select.EPOLLIN:
                self.requests.serve_last(conn)
            conn.close(DISCONNECTED)
        elif mask & select.EPOLLIN:
            self.requests.ready(conn)

    # ------------------------------------------------------------- flow control

    def set_flow_level(self, service: str, level: int) -> None:
        """Publish a service's flow level to its clients: 0 allows all, 1 stops all, 2 stops multicasts.

        Requests that are already in the rings are still offered to the handler.
        """
        if self._levels[service] == level:
            return
        self._levels[service] = level
        for conn in self.connections.values():
            if conn.service == service:
                conn.set_flow_level(level)

    # ------------------------------------------------------------- calls from connections

    def schedule_close(self, conn: Connection) -> None:
        """Close this connection at the end of the turn."""
        self.closing.append(conn)
        self.schedule_flush()

    def has_queue(self, conn: Connection, size: int) -> None:
        """Record that a connection has queued `size` more bytes because a ring is full."""
        self.queued_bytes += size
        if conn.id not in self.waiting and conn.close_reason is None:
            self.waiting[conn.id] = conn
            self._retry_after = self._refill_after = EVENT_RETRY_MIN
            self._cancel("refill")  # its delay may suit slower readers
            self._watch_room(conn, reads=True)
            self.after("retry", self._retry_after, self._retry_all)
        if self.queued_bytes > QUEUES_TOTAL_BYTES_MAX:
            worst = max(self.waiting.values(), key=lambda c: c.waiting_bytes)
            worst.close(f"largest queue while all clients have {self.queued_bytes} bytes queued", CutOff.ALL)
            worst.drop_queues()

    def shrank_queue(self, size: int) -> None:
        """Record that `size` queued bytes have been written or discarded."""
        self.queued_bytes -= size

    def schedule_flush(self) -> None:
        """Ensure that `flush` runs, at the end of the current turn or in a loop callback."""
        if not (self._in_turn or self.flush_follows or self.flush_scheduled):
            self.flush_scheduled = True
            self._loop.run_callback(self._scheduled_flush)

    def _scheduled_flush(self) -> None:
        self.flush_scheduled = False
        self.flush()

    def _on_client_read(self) -> None:
        assert self._space is not None
        ready = (self.by_fd.get(fd) for fd, _ in self._space.poll(0))
        self._retry(conn for conn in ready if conn is not None)
        self.flush()

    def _next_waiting(self, *, watched: bool) -> list[Connection]:
        """Return one turn's share of the connections with queued output, and rotate them to the back."""
        those = (conn for conn in self.waiting.values() if conn.watched == watched)
        found = list(islice(those, EVENT_RETRIES_PER_TURN))
        for conn in found:
            self.waiting[conn.id] = self.waiting.pop(conn.id)
        return found

    def _retry_all(self) -> None:
        progress = self._retry(self._next_waiting(watched=True))
        self._retry_after = EVENT_RETRY_MIN if progress else min(2 * self._retry_after, EVENT_RETRY_MAX)
        if self.waiting:
            self.after("retry", self._retry_after, self._retry_all)
        self.flush()

    def _refill(self) -> None:
        chosen = self._next_waiting(watched=False)
        left = min((conn.events_ahead() / max(1, conn.filled) for conn in chosen), default=0.0)
        self._refill_after = refill_delay(self._refill_after, left)
        self._retry(chosen)
        self.flush()

    def _retry(self, connections: Iterable[Connection]) -> bool:
        progress = False
        for conn in connections:
            written = conn.retry()
            progress = written or progress
            if not written:
                conn.lend()
            if conn.waiting():
                self._watch_room(conn, reads=written)
            else:
                self._forget_waiting(conn)
        return progress

    def _watch_room(self, conn: Connection, *, reads: bool) -> None:
        """Choose when to refill a client's ring: by timer if it reads and has a backlog, else on a read."""
        conn.filled = conn.events_ahead()
        eager = not conn.has_backlog()
        self._set_watched(conn, watched=eager or not reads, eager=eager)
        if not conn.watched:
            self.after("refill", self._refill_after, self._refill)

    def _set_watched(self, conn: Connection, *, watched: bool, eager: bool) -> None:
        assert self._space is not None
        if watched and not conn.watched:
            # Edge-triggered, so it fires each time the client reads from its socket.
            self._space.register(conn.fd, select.EPOLLOUT | select.EPOLLET)
        elif conn.watched and not watched:
            self._space.unregister(conn.fd)
        self.eager += eager - conn.eager
        conn.watched, conn.eager = watched, eager

    def _forget_waiting(self, conn: Connection) -> None:
        if self.waiting.pop(conn.id, None) is not None:
            self._set_watched(conn, watched=False, eager=False)

    # ------------------------------------------------------------- opening and closing connections

    def admit(self, service: str, creds: Credentials) -> int:
        """Return 0 if the handler admits the client, or the errno to refuse it with."""
        if len(self._backlogs[service]) >= BACKLOGS_MAX:
            cause = f"the messages of {BACKLOGS_MAX} or more disconnected clients still wait to be sent"
            self._log.limited("backlogs", WARNING, f"New {service} clients must try again: {cause}")
            return errno.EAGAIN
        return self._handler.admit(service, creds)

    def is_full(self, creds: Credentials) -> Refusal | None:
        """Return the limit that prevents another connection from this process, or None."""
        reserve = 0 if self._is_application(creds) else CLIENTS_RESERVED
        if len(self.connections) >= CLIENTS_MAX + reserve:
            return Refusal.CLIENTS
        return Refusal.PROCESS if self._by_process[creds.pid] >= CLIENTS_PER_PROCESS_MAX else None

    def _check_reserve(self, needed: int) -> None:
        """Raise OSError if rings of this size would take reserved memory, which can run out first."""
        space = os.statvfs(self._run_dir)
        reserved = min(RING_BYTES_RESERVED, space.f_blocks * space.f_frsize * RING_SHARE_RESERVED)
        if reserved and space.f_bavail * space.f_frsize - needed < reserved:  # a tmpfs may have no size
            raise OSError(errno.ENOSPC, "the remaining space is reserved, and applications cannot use it")

    def establish(self, handshake: Handshake, creds: Credentials, size: int) -> int:
        """Create the rings and respond to the handshake.  Return 0 or an errno.  Raises HandshakeError."""
        service, sizes = handshake.service, handshake.ring_sizes(size)
        try:
            if self._is_application(creds):
                self._check_reserve(3 * size if sizes is None else sum(sizes))
            rings = RingSet.create(
                self._run_dir,
                service,
                creds,
                handshake.fd,
                size,
                flow_level=self._levels[service],
                sysv=self._sysv,
                sizes=sizes,
            )
        except OSError as error:
            self._log.limited(
                "rings",
                ERROR,
                f"Cannot make rings for a {service} client (process {creds.pid}) in {self._run_dir}: {error}."
                " If that file system is full, free space in it or enlarge it",
            )
            self.stats.refused[Refusal.RINGS] += 1
            return error.errno or errno.EIO
        try:
            handshake.accept(rings, size, self._next_id)
        except HandshakeError:
            with suppress(OSError):
                rings.close()
            raise
        assert self._acceptor is not None
        self._acceptor.detach(handshake)
        self.connect(service, creds, handshake.sock, rings, process_name(creds.pid))
        return 0

    def connect(
        self, service: str, creds: Credentials, sock: socket.socket, rings: RingSet, name: str
    ) -> Connection:
        """Start serving an admitted client.  `name` is its process name."""
        conn = Connection(self._next_id, service, creds, sock, rings, self)
        conn.stats.procname = name
        assert self._epoll is not None
        self._next_id += 1
        self.stats.accepted += 1
        self._by_process[conn.creds.pid] += 1
        self.connections[conn.id] = conn
        self.by_fd[conn.fd] = conn
        conn.stats.flow_control = self._levels[conn.service]
        conn.interest = READ
        self._epoll.register(conn.fd, READ)
        self._log(DEBUG, f"{conn} connected")
        self._handler.opened(conn)
        return conn

    def _on_deferral_changed(self, conn: Connection) -> None:
        """Update the epoll mask of a deferred or resumed connection. In polled mode this can wait."""
        # A resumed connection whose mask lacks EPOLLIN needs the update at once, or it would never be read.
        if self.waits_for_poll and (conn.stopped or conn.interest & select.EPOLLIN):
            self._stale_masks[conn.id] = conn
        else:
            self.set_interest(conn)

    def set_interest(self, conn: Connection) -> None:
        """Set the connection's epoll mask according to its state."""
        interest = select.EPOLLRDHUP
        if not conn.stopped:
            interest |= select.EPOLLIN
        if conn.blocked:
            interest |= select.EPOLLOUT
        if interest != conn.interest and self.by_fd.get(conn.fd) is conn:
            conn.interest = interest
            assert self._epoll is not None
            self._epoll.modify(conn.fd, interest)

    def _close(self, conn: Connection, *, keeps_backlog: bool = False) -> None:
        if conn.id not in self.connections:
            return
        self.requests.forget(conn)
        conn.draining = False
        if conn.fd in self.by_fd:
            self._stop_watching_client(conn)
            if keeps_backlog and (self._begin_backlog(conn) or self._delay_close(conn)):
                return
        self._release(conn)

    def _stop_watching_client(self, conn: Connection) -> None:
        assert self._epoll is not None
        self._stale_masks.pop(conn.id, None)
        self._epoll.unregister(conn.fd)
        self._forget_waiting(conn)
        del self.by_fd[conn.fd]

    def _begin_backlog(self, conn: Connection) -> bool:
        """Keep a connection that its client has closed, if it has a backlog.  Return whether it has one."""
        if not (conn.close_reason or "").startswith(DISCONNECTED) or not self.requests.drain(conn):
            return False
        conn.drop_queues()
        self._backlogs[conn.service].add(conn.id)
        self.after("again", 0.0, self._turn)
        self._handler.hung_up(conn)
        return True

    def _delay_close(self, conn: Connection) -> bool:
        """Keep a closed connection as `backlogs.CLOSED_AFTER` demands.  Return whether it has to wait."""
        service, pid = backlogs.CLOSED_AFTER.get(conn.service), conn.creds.pid
        if service is None or self._by_process[pid] == 1:
            return False
        own = (one for one in self.connections.values() if one.service == service and one.creds.pid == pid)
        if not (ahead := list(filter(backlogs.is_being_served, own))):
            return False
        self._delayed[conn.id] = self._clock(), ahead
        self.after("delayed", CLOSE_DELAY_STEP, self._close_delayed)
        return True

    def _close_delayed(self) -> None:
        for number, (since, ahead) in list(self._delayed.items()):
            waits = any(one.id in self.connections and backlogs.is_being_served(one) for one in ahead)
            if not waits or self._clock() >= since + CLOSE_DELAY_MAX:
                del self._delayed[number]
                self.schedule_close(self.connections[number])
        if self._delayed:
            self.after("delayed", CLOSE_DELAY_STEP, self._close_delayed)

    def _release(self, conn: Connection) -> None:
        """Free a connection and tell the handler, with no request in between: Finalize relies on that."""
        del self.connections[conn.id]
        self._backlogs[conn.service].discard(conn.id)
        self._delayed.pop(conn.id, None)
        self._by_process[conn.creds.pid] -= 1
        if not self._by_process[conn.creds.pid]:
            del self._by_process[conn.creds.pid]
        self.stats.closed += 1
        reason = conn.close_reason or ""
        if reason.startswith(NORMAL_CLOSE_REASONS):
            self._log(DEBUG, f"{conn} closed: {reason}")
        else:
            self.stats.cut_off[conn.cut_off] += 1
            self._log.limited(f"closed {conn.creds.pid}", WARNING, f"Closing {conn}: {reason}")
        try:
            conn.free()
        except OSError as error:
            self._log.limited("remove", WARNING, f"Cannot remove {conn.rings.directory}: {error.strerror}")
        self._handler.closed(conn)
