"""The rows and columns of the table of neighbours."""

from typing import NamedTuple

BYSTANDERS = ("multicast", "put", "lock", "job", "publisher")
"""The functions in programs/bystanders.py."""

PLACES = {1: "on the heavy program's node", 3: "on another node"}
"""The bystanders' nodes. A heavy program runs on node 1, and its partners on node 2."""

WEB_PAUSE = 1 / 300


class Role(NamedTuple):
    """A function in programs/heavy.py."""

    function: str
    node: int
    arguments: dict


class Row(NamedTuple):
    roles: tuple[Role, ...] = ()
    seconds: float = 2.5
    publisher_pause: float | None = None
    """The mean seconds between the calls of the publishing bystanders, if they are busier than the others."""


def on(node, function, **arguments):
    return Role(function, node, arguments)


def row(*roles, **options):
    return Row(roles, **options)


def events(*roles, seconds):
    """No row publishes more than the buffer of a subscriber holds, so every loss is a fault."""
    return Row(roles, seconds, WEB_PAUSE)


ROWS = {
    "idle": row(),
    # Programs that have harmed their neighbours
    "slow_indexer": events(on(1, "publisher", count=50_000), on(2, "subscriber", work=0.0006), seconds=6),
    "relay": events(
        on(1, "publisher", count=48_000, per_second=4000),
        on(1, "relay", suffix="-relayed"),
        on(2, "subscriber", suffix="-relayed"),
        on(2, "subscriber", suffix="-relayed", work=0.001),
        seconds=12,
    ),
    "batch_subscribers": events(
        on(1, "publisher", count=28_000, per_second=2000),
        *(on(2, "subscriber", period=period) for period in (7, 10, 13)),
        seconds=14,
    ),
    "burst": events(on(1, "publisher", count=40_000), on(2, "subscriber", work=0.0001), seconds=4),
    "stopped_subscriber": events(
        on(1, "publisher", count=100_000), on(1, "stopped_subscriber", seconds_before_end=1), seconds=5
    ),
    "ask_with_work": row(on(1, "asker", work=0.0008), on(2, "reader", work=0.0008, replies=True)),
    "idle_lock_names": row(on(1, "idle_lockers", connections=128, names=128)),
    "small_queue": row(on(1, "async_sender"), on(2, "reader", work=0.0002, size=65_536)),
    "pop": row(on(1, "writer", durable=True), on(2, "popper")),
    # Tight loops. The comments name the waits of the token that they use (see aisexec.turn).
    "multicast": row(on(1, "multicaster")),  # request-reply
    "multicast_stream": row(on(1, "streaming_multicaster")),  # streaming, slow readers
    "publish": row(on(1, "publisher", count=100_000), on(2, "subscriber")),  # streaming
    "put": row(on(1, "putter")),  # the expected message of a client and of the disk
    "get": row(on(1, "getter")),
    "pipelined_puts": row(on(1, "pipeliner", compares=False)),
    "pipelined_txns": row(on(1, "pipeliner", compares=True)),
    "dictionary_update": row(on(1, "updater")),
    "durable_write": row(on(1, "writer", durable=True)),
    "volatile_write": row(on(1, "writer", durable=False)),  # the expected message of a client
    "relock": row(on(1, "locker", has_new_names=False)),  # relocking
    "new_lock": row(on(1, "locker", has_new_names=True)),
    "durable_job": row(on(1, "worker", durable=True)),  # the second call after a commit
    "volatile_job": row(on(1, "worker", durable=False)),
    "send": row(on(1, "sender"), on(2, "reader")),
    "ask": row(on(1, "asker"), on(2, "reader", replies=True)),
    "async_stream": row(on(1, "async_sender", reads=True)),  # streams of calls
    "cmap_get": row(on(1, "querier")),
}
