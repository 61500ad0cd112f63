"""Limits of the message service: constants, and the settings in section msg of corosync.conf.

Settings apply to local clients only, because replicated state must not depend on a node's configuration. A
limit that affects replicated state is either a constant or is carried in the operation by its sender.
"""

from __future__ import annotations

from typing import Final

from aisexec.icmap import Icmap
from aisexec_ipc.layouts.msg import DATA_MAX
from aisexec_ipc.structure import NamedTuple

MSG_QUEUES_MAX: Final = 65_536
"""Maximum number of queues in the cluster, including unlinked ones that are still open."""

MSG_GROUPS_MAX: Final = 65_536
"""Maximum number of queue groups in the cluster."""

MSG_MEMBERS_MAX: Final = 1024
"""Maximum number of queues in a group."""

MSG_UNLINKED_MAX: Final = 256
"""Maximum number of tombstones for unlinked queues. A merge needs them only for queues that are in use."""

MSG_MOVED_MAX: Final = 256
"""Maximum number of redirections from a merged queue to the queue of the same name that absorbed it."""

MSG_IN_FLIGHT_MAX: Final = 4096
"""Senders get TRY_AGAIN while this many calls of their node are in flight. Jobs have such a limit, too."""

MSG_OVERTAKEN_MAX: Final = 32
MSG_OVERTAKEN_BYTES_MAX: Final = 256 * 1024
"""A read waits for its client's asynchronous sends if more than this many, or these bytes, are in flight."""

MSG_ASYNC_SENDERS: Final = 16
"""A send without a notification waits for its delivery unless its queue has room for this many clients, each
with as much in flight as its own.
"""

MSG_STREAM_SHARE: Final = 1 / 128
"""The token waits for a stream of sends to another client's queue until this share of the area is used."""

MSG_REFUSED_MAX: Final = 3 * MSG_IN_FLIGHT_MAX
"""Number of refusals to remember for each sending node. That covers its messages, jobs and moves in flight.
"""

MSG_DISCARDED_MAX: Final = 1024
"""Number of messages at the end of each discarded durable area that are remembered as refused."""

MSG_INCARNATIONS_MAX: Final = 16
"""Number of daemon runs per node for which the applied operations are remembered."""

MSG_UNSENT_MAX: Final = 65_536
"""Clients get TRY_AGAIN when this many local operations are waiting for room in the send queue."""

MSG_UNSENT_BYTES_MAX: Final = 64 * 1024 * 1024
"""Clients get TRY_AGAIN when the local operations waiting to be sent total this many bytes."""

MSG_PART_BYTES: Final = 32 * 1024
"""Maximum payload of a CONTENTS message in bytes, unless a single queued message is longer."""

MSG_HEADS_MAX: Final = 1024
"""Maximum number of messages listed in one snapshot entry, and handled in one step of a merge."""

MSG_BLOCK_BYTES: Final = 8192
"""Average size of the blocks by which members compare their messages. It is part of the protocol."""

MSG_SHARED_MAX: Final = 128
"""Maximum number of blocks listed in one snapshot entry, and handled in one step of a merge."""

MSG_SCANNED_MAX: Final = 32_768
"""Number of messages after which a step that only scans or copies them ends."""

MSG_WRITTEN_MAX: Final = 256
"""Number of records after which a step of the comparison with the journal ends."""

MSG_DELETED_SINGLY_MAX: Final = 4096
"""Beyond this many messages, the journal gets their deletions as one run, whose keys it frees later."""

MSG_LISTED_MAX: Final = 128
"""Maximum number of queues or group members in one response to LIST or LIST_GROUPS."""

MSG_BROWSED_MAX: Final = 1024
"""Maximum number of messages in one response to BROWSE."""

MSG_BROWSED_BYTES_MAX: Final = 256 * 1024
"""No further message is added to a BROWSE response once it has this many bytes."""

MSG_MANY_MAX: Final = 256
"""Maximum number of messages in one response to GET_MANY."""

MSG_MANY_BYTES_MAX: Final = 256 * 1024
"""Maximum bytes in one response to GET_MANY. A longer message must be read with GET."""

MSG_JOBS_MAX: Final = 2_000_000
"""Maximum number of jobs in a work queue, whatever their size."""

MSG_HELD_MAX: Final = 16_384
"""Maximum number of jobs of one work queue that its workers hold at a time."""

MSG_MOVES_MAX: Final = 256
"""Maximum number of jobs that one operation wakes or requeues."""

MSG_TRACKS_MAX: Final = 1024
"""Maximum number of groups that one connection may track."""

MSG_CALLS_MAX: Final = 1024
"""Maximum number of calls of one connection that may wait for messages or replies."""

MSG_NOTICE_BYTES_AHEAD: Final = 2 * 1024 * 1024
"""While this much waits for room in a client's ring, notices of messages and of group changes wait, too."""


class Limits(NamedTuple):
    """The configurable limits. Each field is named after its key in section msg."""

    queues: int = 4096
    """Local clients cannot create a queue when the cluster has this many."""
    groups: int = 1024
    """Local clients cannot create a group when the cluster has this many."""
    queues_per_group: int = 256
    message_bytes: int = DATA_MAX
    """Maximum data size of a message or reply."""
    area_bytes: int = 64_000_000
    """Maximum size of one priority area of a queue."""
    queue_bytes: int = 128_000_000
    """Maximum size of all priority areas of a queue together."""
    bytes: int = 256_000_000
    """Local clients cannot send a message that would take the cluster's queued data above this size."""
    messages: int = 65_536
    """Maximum number of messages in one priority area of a queue."""
    opens: int = 4096
    """Maximum number of queues that one connection may have open."""


def read_limits(map: Icmap) -> Limits:
    """Return the limits in force, from the cmap keys msg.*."""
    return Limits(*(map.number(f"msg.{name}", value) for name, value in Limits()._asdict().items()))
