from collections import deque

from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc._ring import Ring
from aisexec_ipc.server._event_queue import EventQueue
from aisexec_ipc.server.connection import Connection, Owner
from aisexec_ipc.server.requests import Requests
from aisexec_ipc.server.stats import ConnectionStats

class ClientCounts:
    """The part of `stats.ConnectionStats` that each request and event changes."""

    requests: int
    responses: int
    dispatched: int

class ConnectionState:
    """The part of `connection.Connection` that each request and event goes through."""

    id: int
    stats: ConnectionStats
    doomed: str | None
    """Why it is to be closed."""
    event_queue: EventQueue
    response_queue: deque[bytes]
    request_ring: Ring
    event_ring: Ring
    held: list[bytes]
    """Requests that the handler has not taken yet."""
    unread: int
    """Bytes taken off the socket whose requests are still in the ring."""
    owed: int
    """Events that have not been announced."""
    fd: int
    stopped: bool
    """It waits for room."""
    owner: Owner

    def read_requests(self, has_room: bool) -> list[bytes]:
        """As many of those that have been announced as one turn takes; a chunk is written before its byte.

        Without room questions are answered all the same, and are short: what is long would wait in memory.
        """
    def events(self, batch: EventBatch, first: int, last: int) -> None:
        """Send the events first..last-1 of a batch, like `event`."""
    def has_written(self, events: int) -> None:
        """So many are in its ring, and are to be announced."""

class RequestsState:
    """Of `requests.Requests`."""

    queue: deque[Connection]
    """Whose turn comes."""
    without_room: dict[int, Connection]
    """Who waits for room, by id."""
    has_room: bool
    taken: int
    """Since start."""

class ServerState:
    """Of `server.Server`."""

    requests: Requests
    connections: dict[int, Connection]
    by_fd: dict[int, Connection]
    waiting: dict[int, Connection]
    """For whom something is in memory because a ring is full, by id."""
    pending_notifications: list[Connection]
    """Who has events that were not announced."""
    closing: deque[Connection]
    queued_bytes: int
    """Of events and responses of all clients that wait for room in a ring."""
    urgent_timers: int
    eager: int
    """Those of `waiting` that have little to read in their rings."""
    waits_for_poll: bool
    """See `Server.wait_for_poll`."""
    flush_follows: bool
    """Who makes events now will call `flush` himself."""
    flush_scheduled: bool

    def events(self, batch: EventBatch) -> None:
        """Send the events of a batch to those they are for."""
    @property
    def busy(self) -> bool:
        """Something else than clients' requests is to be done soon."""
