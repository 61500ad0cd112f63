from collections import deque

from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc._ring import Ring
from aisexec_ipc.server._event_queue import EventQueue
from aisexec_ipc.server.connection import Connection, Owner
from aisexec_ipc.server.requests import Requests
from aisexec_ipc.server.stats import ConnectionStats

class ClientCounts:
    """The counters of `stats.ConnectionStats` that change with every request and event."""

    requests: int
    responses: int
    dispatched: int

class ConnectionState:
    """The compiled part of `connection.Connection`, which every request and event passes through."""

    id: int
    stats: ConnectionStats
    close_reason: str | None
    """The reason why the connection is being closed, or None while it is in use."""
    event_queue: EventQueue
    response_queue: deque[bytes]
    request_ring: Ring
    event_ring: Ring
    held: list[bytes]
    """Requests that were read from the ring but not yet accepted by the handler."""
    per_turn: int
    """The most requests that one turn of the loop takes from this client."""
    unread: int
    """The number of requests in the ring whose notification bytes have been read."""
    unnotified: int
    """The number of events in the ring whose notification bytes have not been sent."""
    fd: int
    stopped: bool
    """True while the client's requests are deferred by back-pressure."""
    owner: Owner

    def read_requests(self, has_room: bool) -> list[bytes]:
        """Read one turn's share of the notified requests.  A client writes each request before its byte.

        Without `has_room`, only short requests are read: queries can still be answered, while long requests
        would only wait in memory.
        """
    def events(self, batch: EventBatch, first: int, last: int) -> None:
        """Send the batch's events first..last-1, as `event` does."""
    def record_written(self, events: int) -> None:
        """Record that `events` events were written to the ring and need notification bytes."""

class RequestsState:
    """The compiled part of `requests.Requests`."""

    queue: deque[Connection]
    """The connections that have requests, in the order in which they are served."""
    without_room: dict[int, Connection]
    """The connections whose requests are deferred, by id."""
    has_room: bool
    taken: int
    """The number of requests that the handler has accepted since the start."""

class ServerState:
    """The compiled part of `server.Server`."""

    requests: Requests
    connections: dict[int, Connection]
    by_fd: dict[int, Connection]
    waiting: dict[int, Connection]
    """The connections with events or responses queued in memory because a ring is full, by id."""
    pending_notifications: list[Connection]
    """The connections with events whose notification bytes have not been sent."""
    closing: deque[Connection]
    queued_bytes: int
    """The total size of the events and responses queued in memory for all clients."""
    urgent_timers: int
    eager: int
    """The number of connections in `waiting` whose event rings are nearly empty."""
    waits_for_poll: bool
    """See `Server.wait_for_poll`."""
    flush_follows: bool
    """True while the producer of events has promised to call `flush` itself."""
    flush_scheduled: bool

    def events(self, batch: EventBatch) -> None:
        """Send the events of a batch to their receivers."""
    @property
    def busy(self) -> bool:
        """True if work other than client requests is due soon."""
