"""The limits of the services that programs use, for docs/reference/limits.md."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

from aisexec import limits as daemon
from aisexec.services.base.listings import LISTINGS_MAX
from aisexec.services.data.ckpt import limits as ckpt
from aisexec.services.data.evs import limits as evs
from aisexec.services.data.evt import limits as evt
from aisexec.services.data.kv import answers, clients, long_requests
from aisexec.services.data.kv.transactions import RESERVE_LIMITS
from aisexec.services.data.lck import limits as lck
from aisexec.services.data.msg import limits as msg
from aisexec_ipc import cron_record, kv
from aisexec_ipc.layouts import ckpt as ckpt_layout
from aisexec_ipc.layouts import cpg as cpg_layout
from aisexec_ipc.layouts import evs as evs_layout
from aisexec_ipc.layouts import evt as evt_layout
from aisexec_ipc.layouts import msg_work
from aisexec_tools.gateway import limits as gateway
from docs.generate.cells import Limit, count, returns, seconds, setting, size
from libais import limits as library
from libais.lck import _cron
from libais.lck._leaders import VALUES_MAX

DISCONNECTED: Final = "The client is disconnected."
CLOSED: Final = "The connection is closed."
NO_RESOURCES: Final = returns("NO_RESOURCES")
TOO_BIG: Final = returns("TOO_BIG")
TRY_AGAIN: Final = returns("TRY_AGAIN")
TOO_LARGE: Final = "The call fails with `request is too large`."
TOO_MANY: Final = "The call fails with `too many requests`."
TOO_MANY_OPERATIONS: Final = "The call fails with `too many operations`."


def c_timers() -> int:
    """Return the limit of timers, which only the C library defines."""
    source = (Path(__file__).parents[2] / "libais" / "src" / "tmr.c").read_text("utf-8")
    (number,) = re.findall(r"^#define TIMERS_MAX (\d+)$", source, re.M)
    return int(number)


GROUPS: Final = (
    Limit(
        "Size of a CPG message in Python",
        size(library.MESSAGE_MAX),
        "Sending a larger message fails. A receiver drops such a message.",
    ),
    Limit(
        "Partly received CPG messages of one Python handle",
        size(library.REASSEMBLY_BYTES_MAX),
        "The message is dropped, and `NoMemoryError` is raised.",
    ),
    Limit(
        "Events that a Python handle keeps while it sends long CPG messages",
        size(library.READ_AHEAD_BYTES_MAX),
        "Sending waits until the program receives events.",
    ),
    Limit("Name of a CPG group", size(cpg_layout.GROUP_NAME_MAX), "Python raises `NameTooLongError`."),
    Limit("Members of all CPG groups", count(daemon.PROCESSES_MAX), returns("NO_RESOURCES", "Joining")),
    Limit("Members listed in one CPG event", count(daemon.CLIENT_EVENT_LIST_MAX), "The list is truncated."),
    Limit(
        "Events that a group's pending joins will cause on a node (one per join and local member)",
        count(daemon.JOIN_EVENTS_MAX),
        returns("TRY_AGAIN", "Joining"),
    ),
    Limit(
        "Open iterations (listings of groups and members) per client",
        count(daemon.ITERATIONS_PER_CLIENT_MAX),
        NO_RESOURCES,
    ),
    Limit(
        "Entries in all open iterations",
        count(daemon.ITERATION_ENTRIES_MAX),
        "The daemon discards the iterations of the client that has the most entries.",
    ),
    Limit("Size of an EVS message", size(evs_layout.MESSAGE_MAX), TOO_BIG),
    Limit(
        "EVS groups",
        f"{evs_layout.GROUPS_PER_MESSAGE_MAX} per message, {count(evs.EVS_GROUPS_PER_CLIENT_MAX)} per client",
        returns("TOO_MANY_GROUPS"),
    ),
    Limit("EVS groups of all clients on a node", count(evs.EVS_GROUPS_TOTAL_MAX), NO_RESOURCES),
)

EVENTS: Final = (
    Limit("Size of an event's data", size(evt_layout.EVENT_DATA_MAX), TOO_BIG),
    Limit(
        "Patterns of an event",
        f"{count(evt_layout.PATTERNS_MAX)} patterns or {size(evt_layout.PATTERN_BYTES_MAX)}",
        TOO_BIG,
    ),
    Limit(
        "Filters of a subscription",
        f"{count(evt_layout.PATTERNS_MAX)} filters or {size(evt_layout.PATTERN_BYTES_MAX)}",
        NO_RESOURCES,
    ),
    setting("Channels in the cluster", "evt.channels", NO_RESOURCES, count(evt.EVT_CHANNELS_MAX)),
    setting("Open channels per connection", "evt.opens", NO_RESOURCES),
    setting(
        "Retained events in the cluster",
        "evt.retained_events",
        returns("NO_RESOURCES", "Publishing with a retention time"),
        count(evt.EVT_RETAINED_EVENTS_MAX),
    ),
    setting(
        "Size of all retained events",
        "evt.retained_bytes",
        returns("NO_RESOURCES", "Publishing with a retention time"),
        size(evt.EVT_RETAINED_BYTES_MAX),
    ),
    setting(
        "Unread events per subscriber",
        "evt.queue_events",
        "The queue grows while the node has room. Otherwise the subscriber loses events, and is notified.",
    ),
    setting(
        "Size of a subscriber's unread events",
        "evt.queue_bytes",
        "The queue grows while the node has room. Otherwise the subscriber loses events, and is notified.",
    ),
    setting(
        "Memory for all subscribers on a node",
        "evt.clients_bytes",
        "Events are dropped, and subscribing returns `NO_RESOURCES`. Bursts may use three quarters.",
    ),
    Limit(
        "Recent deletions that the cluster remembers",
        f"{count(evt.EVT_TOMBSTONES_MAX)} events, {evt.EVT_CHANNEL_TOMBSTONES_MAX} channels",
        "Older deletions are forgotten, so those events and channels may reappear when a partition heals.",
    ),
)

CHECKPOINTS: Final = (
    setting("Checkpoints in the cluster", "ckpt.checkpoints", NO_RESOURCES),
    setting("Sections in all checkpoints", "ckpt.sections", NO_RESOURCES),
    setting("Size of all checkpoints", "ckpt.bytes", NO_RESOURCES),
    setting("Open checkpoints per connection", "ckpt.opens", NO_RESOURCES),
    Limit("Size of a section", size(ckpt.CKPT_SECTION_BYTES_MAX), NO_RESOURCES),
    Limit(
        "Writes and size of one atomic write call",
        f"{count(ckpt_layout.UPLOAD_VECTORS_MAX)} and {size(ckpt.CKPT_ATOMIC_WRITE_BYTES_MAX)}",
        "The call is split, and is not atomic.",
    ),
    Limit(
        "Unfinished large writes of one node's clients",
        size(ckpt.CKPT_UPLOADS_BYTES_MAX),
        f"{TRY_AGAIN} A call that has stalled for {seconds(ckpt.CKPT_IDLE_CALL_SECONDS)} gives way, and"
        " begins again.",
    ),
    Limit(
        "Versions that a node keeps for concurrent large reads",
        size(ckpt.CKPT_PINNED_BYTES_MAX),
        "As for large writes. A value that `pop` has deleted never gives way.",
    ),
    Limit(
        "Size of a section id",
        size(ckpt_layout.SECTION_ID_MAX),
        f"{NO_RESOURCES} Python raises `NotExistError` for a longer id.",
    ),
    Limit(
        "Open iterations (listings of sections) per client",
        count(ckpt.CKPT_ITERATIONS_PER_CLIENT_MAX),
        NO_RESOURCES,
    ),
    Limit("Followers of checkpoints per node", count(ckpt.CKPT_FOLLOWERS_MAX), NO_RESOURCES),
    Limit(
        "Changed sections that a follower has not asked for",
        f"{count(ckpt.CKPT_FOLLOWED_IDS_MAX)}, or {size(ckpt_layout.DATA_MAX)} of ids",
        "The follower gets a reset, and reads everything.",
    ),
    Limit(
        "Unanswered requests per connection",
        f"{ckpt.CKPT_QUEUE_MAX} requests or {size(ckpt.CKPT_QUEUE_BYTES_MAX)}",
        DISCONNECTED,
    ),
    Limit(
        "Size of the checkpoint list that a node sends in a membership change",
        size(ckpt.CKPT_SYNC_BYTES_MAX),
        "The node is treated as having no checkpoints.",
    ),
    Limit(
        "Recent deletions that the cluster remembers",
        count(ckpt.CKPT_TOMBSTONES_MAX, "checkpoints"),
        "Older deletions are inferred from the changes that the nodes have seen. That fails for a checkpoint"
        " that was created or changed beside an [older release](../operating/upgrading.md), so it may"
        " return.",
    ),
    Limit(
        "Earlier daemons of each node whose changes the cluster remembers",
        count(ckpt.CKPT_SPANS_MAX, "daemons"),
        "The checkpoints that an even earlier daemon has changed are protected only by the recent deletions.",
    ),
    Limit(
        "Wait for an ordinary checkpoint that only absent nodes have, counted while the node has quorum",
        seconds(ckpt.CKPT_MISSING_SECONDS),
        "The checkpoint [counts as lost](../programming/checkpoints.md#when-a-checkpoint-is-lost).",
    ),
    Limit(
        "Missing checkpoints that a node learns of from other nodes",
        count(ckpt.CKPT_MISSING_MAX),
        "Its programs can create the further ones again without waiting.",
    ),
)

NO_ROOM: Final = f"{NO_RESOURCES} In Python, a caller that holds no other lock first waits for room."

LOCKS: Final = (
    setting(
        "Lock names in the cluster that have a lock or a waiter",
        "lck.resources",
        f"{NO_ROOM} Names that are already open can still be locked.",
        count(lck.LCK_OPENS_MAX),
    ),
    Limit(
        "Open lock names in the cluster without a lock or a waiter",
        count(lck.LCK_IDLE_NAMES_MAX),
        NO_ROOM,
        "a higher `lck.resources`",
    ),
    setting("Held and requested locks in the cluster", "lck.locks", NO_RESOURCES, count(lck.LCK_LOCKS_MAX)),
    setting("Open lock names per connection", "lck.opens", NO_ROOM),
    Limit(
        "Unused lock names that a Python handle keeps open",
        count(library.IDLE_LOCK_NAMES_MAX),
        "The least recently used names are closed.",
    ),
    Limit(
        "Names that have a leader's value",
        count(VALUES_MAX),
        "The oldest values of dead leaders are deleted. If there is none, `leader` raises `NoSpaceError`.",
    ),
    Limit("Pending calls per connection", count(lck.LCK_CALLS_MAX), NO_RESOURCES),
    Limit("Unfinished iterations over locks per connection", count(LISTINGS_MAX), NO_RESOURCES),
    Limit(
        "Operations that a node has not yet sent to the cluster",
        f"{count(lck.LCK_UNSENT_MAX)} operations or {size(lck.LCK_UNSENT_BYTES_MAX)}",
        TRY_AGAIN,
    ),
    Limit(
        "Locks that deadlock detection examines",
        count(lck.LCK_CYCLE_STEPS_MAX),
        "A deadlock is not detected, so the request waits until its timeout.",
    ),
    Limit(
        "Recent jobs of `aisctl lock run --no-wait` that the cluster records, so that each runs only once",
        f"{count(cron_record.JOBS_MAX)}, for {seconds(_cron.KEPT)} each",
        "Further jobs are not recorded. A node whose clock is behind may then run such a job again.",
    ),
)

QUEUES: Final = (
    setting("Size of a message or reply", "msg.message_bytes", TOO_BIG, "the default"),
    setting("Queues in the cluster", "msg.queues", NO_RESOURCES, count(msg.MSG_QUEUES_MAX)),
    setting("Queue groups in the cluster", "msg.groups", NO_RESOURCES, count(msg.MSG_GROUPS_MAX)),
    setting("Queues per group", "msg.queues_per_group", NO_RESOURCES, count(msg.MSG_MEMBERS_MAX)),
    setting("Open queues per connection", "msg.opens", NO_RESOURCES),
    Limit("Unfinished iterations over lists per connection", count(LISTINGS_MAX), NO_RESOURCES),
    setting("Capacity of a queue", "msg.queue_bytes", returns("TOO_BIG", "Creating the queue")),
    setting(
        "Capacity for one priority of a queue",
        "msg.area_bytes",
        returns("TOO_BIG", "Creating the queue"),
    ),
    setting("Messages of one priority in a queue", "msg.messages", returns("QUEUE_FULL", "Sending")),
    setting("Size of all queued messages", "msg.bytes", returns("NO_RESOURCES", "Sending")),
    Limit(
        "Messages per `get_many`",
        f"{msg.MSG_MANY_MAX} messages or {size(msg.MSG_MANY_BYTES_MAX)}",
        "The rest stay in the queue. A single message above the size limit is returned on its own.",
    ),
    Limit("Jobs in a work queue", count(msg.MSG_JOBS_MAX), "The queue is full."),
    Limit("Delay of a job", f"{msg_work.DELAY_MAX // 86_400_000} days", "A longer delay is refused."),
    Limit("Unacknowledged jobs per worker", count(msg_work.PREFETCH_MAX), "A larger `prefetch` is refused."),
    Limit(
        "Jobs of a worker that no longer count towards `prefetch`",
        count(msg_work.UNCOUNTED_MAX),
        "`get` raises `NoResourcesError`.",
    ),
    Limit(
        "Unacknowledged jobs per work queue",
        count(msg.MSG_HELD_MAX),
        "Workers get no further jobs until some jobs are acknowledged.",
    ),
    Limit(
        "Pending calls and tracked groups per connection",
        f"{count(msg.MSG_CALLS_MAX)} calls, {count(msg.MSG_TRACKS_MAX)} groups",
        NO_RESOURCES,
    ),
    Limit(
        "Operations that a node has not yet sent to the cluster",
        f"{count(msg.MSG_UNSENT_MAX)} operations or {size(msg.MSG_UNSENT_BYTES_MAX)}",
        TRY_AGAIN,
    ),
    Limit(
        "History that the cluster keeps to detect duplicate messages",
        f"{msg.MSG_MOVED_MAX} merges of two queues with the same name,"
        f" {msg.MSG_INCARNATIONS_MAX} restarts per node",
        "Messages that were already read may be delivered again.",
    ),
    Limit(
        "Messages and jobs of a node that are on their way to the other nodes",
        f"{count(msg.MSG_IN_FLIGHT_MAX)} of each",
        TRY_AGAIN,
    ),
)

STORE: Final = (
    Limit(
        "Size of the store",
        f"{count(kv.KEYS_MAX)} keys or {size(kv.STORE_BYTES_MAX)}",
        "The store is full. You can still delete keys, and replace values with smaller ones.",
    ),
    Limit("Leases", count(kv.LEASES_MAX), "No further lease is granted."),
    Limit(
        "[Reserve](../operating/etcd-gateway.md#when-the-store-is-full) on top of these limits",
        f"{count(kv.RESERVED_KEYS)} keys, {size(kv.RESERVED_BYTES)} and {count(kv.RESERVED_LEASES)} leases",
        "The store also refuses root and the etcd gateway.",
    ),
    Limit(
        "Time to live of a lease",
        f"{seconds(kv.TTL_MIN)} to {count(kv.TTL_MAX, 's')}",
        "A shorter time is rounded up, and a longer time is refused.",
    ),
    Limit("Size of a key", size(kv.KEY_BYTES_MAX), TOO_LARGE),
    Limit("Size of the keys and values in a request", size(kv.REQUEST_BYTES_MAX), TOO_LARGE),
    Limit(
        "Operations in a transaction",
        f"{kv.OPERATIONS_MAX} per branch, {count(kv.ITEMS_MAX)} in total, {kv.DEPTH_MAX} levels of nesting",
        TOO_MANY_OPERATIONS,
    ),
    Limit(
        "Keys that a transaction reads",
        f"{count(RESERVE_LIMITS.keys_per_call)}."
        " A key counts twice if it is read without its value. A read of an"
        " old revision also counts four keys for each change since that revision.",
        TOO_MANY_OPERATIONS,
    ),
    Limit("Data that a transaction reads", size(answers.ANSWER_BYTES_MAX), TOO_LARGE),
    Limit(
        "History",
        f"{count(kv.HISTORY_EVENTS_MAX)} events or {size(kv.HISTORY_BYTES_MAX)}",
        "The oldest revisions are compacted.",
    ),
    Limit(
        "Watches per node",
        f"{count(kv.WATCHES_MAX)}, and {count(kv.RESERVED_WATCHES)} more for root and the etcd gateway",
        TOO_MANY,
    ),
    Limit(
        "Unanswered calls per node",
        f"{count(kv.CALLS_MAX)} calls or {size(kv.CALL_BYTES_MAX)},"
        f" and {count(kv.RESERVED_RENEWALS)} more renewals of leases",
        TOO_MANY,
    ),
    Limit("Partly received requests per node", count(long_requests.INCOMPLETE_MAX), TOO_MANY),
    Limit(
        "Keys in the answers that a node has not yet sent to its clients",
        count(clients.HELD_KEYS_MAX),
        "Reads of long ranges fail with `too many requests`.",
    ),
    Limit(
        "Time that a call waits while the store is unavailable",
        seconds(kv.CALL_TIMEOUT),
        "The call times out.",
    ),
    Limit(
        "Time that a watch waits while the store is unavailable", seconds(kv.WATCH_TIMEOUT), "The watch ends."
    ),
    Limit(
        "Unread events of a Python watch",
        f"{count(library.KV_WATCH_EVENTS_MAX)} events or {size(library.KV_WATCH_BYTES_MAX)}",
        "The watch pauses, and later fetches the missed events from the store's history.",
    ),
    Limit("Unread answers per client", count(answers.UNSENT_MAX), DISCONNECTED),
    Limit(
        "Memory for a client's unread watch events, without keys and values",
        size(answers.DELIVERY_BYTES_MAX),
        DISCONNECTED,
    ),
    Limit("Time for which a client reads none of its answers", seconds(answers.UNREAD_TIMEOUT), DISCONNECTED),
    Limit(
        "Data that all clients write to the store while one client leaves an answer unread",
        size(answers.LAG_BYTES_MAX),
        "That client is disconnected.",
    ),
)

GATEWAY: Final = (
    Limit(
        "Connections that have passed the access check",
        count(gateway.CONNECTIONS_MAX),
        "Further clients get `too many requests`.",
    ),
    Limit(
        "New connections that have not yet passed the access check",
        f"{gateway.HANDSHAKES_MAX}, for {seconds(gateway.HANDSHAKE_TIMEOUT)} each",
        "The oldest connection is closed.",
    ),
    Limit("Time to send a JSON request", seconds(gateway.REQUEST_TIMEOUT), CLOSED),
    Limit("Time between JSON requests", seconds(gateway.IDLE_TIMEOUT), CLOSED),
    Limit(
        "Time for which a client reads nothing",
        seconds(gateway.SEND_TIMEOUT),
        "The connection is closed, or the gRPC call ends with `UNAVAILABLE`.",
    ),
    Limit(
        "Headers of a request",
        size(gateway.HEADER_BYTES_MAX),
        "A JSON request fails with code 3. A gRPC connection is closed.",
    ),
    Limit("Size of a JSON body or gRPC message", size(gateway.BODY_BYTES_MAX), TOO_LARGE),
    Limit("Requests in one JSON body", count(gateway.JSON_REQUESTS_MAX), TOO_MANY),
    Limit("Open gRPC calls per connection", count(gateway.STREAMS_MAX), "Further calls wait."),
    Limit("Cancelled gRPC calls per connection", f"{count(gateway.RESETS_MAX)} per second", CLOSED),
    Limit("Unanswered requests per stream", count(gateway.STREAM_REQUESTS_MAX), TOO_MANY),
    Limit("Watches per stream", count(gateway.STREAM_WATCHES_MAX), "The new watch is cancelled."),
    Limit("Unread answers per stream", size(gateway.STREAM_BYTES_MAX), "The stream ends with `UNAVAILABLE`."),
    Limit(
        "Unfinished requests and unread answers of all clients",
        size(gateway.BUFFERED_BYTES_MAX),
        f"Requests and answers over {size(gateway.SMALL_BYTES)} fail.",
    ),
    Limit("Encoded long answers of all clients", size(gateway.KEPT_BYTES_MAX), "Further ones take longer."),
)

LIBRARIES: Final = (
    Limit(
        "Duration of a call through `libais.connect()`",
        seconds(library.CONNECTION_TIMEOUT),
        "The call raises `TimeoutError`. If the daemon hangs, the error comes up to"
        f" {seconds(library.ANSWER_MARGIN + library.QUORUM_QUERY_TIMEOUT)} late.",
        "`timeout`",
    ),
    Limit(
        "Time for which a call retries while a CPG join or leave is pending",
        seconds(library.BUSY_RETRY),
        TRY_AGAIN,
    ),
    Limit(
        "Time for which a call retries sending one part of a CPG message",
        seconds(library.FRAGMENT_RETRY),
        TRY_AGAIN,
        "`retry_for`",
    ),
    Limit("Timers per C handle", count(c_timers()), NO_RESOURCES),
    Limit(
        "Data that a program saves with SAM (Simple Availability Manager)",
        size(library.SAM_DATA_MAX),
        "The call raises `InvalidParamError`.",
    ),
)

TABLES: Final[dict[str, tuple[Limit, ...]]] = {
    "groups": GROUPS,
    "events": EVENTS,
    "checkpoints": CHECKPOINTS,
    "locks": LOCKS,
    "queues": QUEUES,
    "store": STORE,
    "gateway": GATEWAY,
    "libraries": LIBRARIES,
}
