"""The messages that message services multicast, and the entries of a snapshot. `codec` has their encoding.

An operation is identified by a Key: its sender's node id and a serial number. A queue or group has the key
of the operation that created it. `open_serial` is the serial number of the sender's Open operation.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Sequence
from typing import Final

from aisexec.services.base.serials import Key
from aisexec.services.data.msg.incarnations import SerialRange
from aisexec.services.data.msg.items import MsgStored
from aisexec.services.data.msg.queue import Opener
from aisexec_ipc.layouts.msg import MsgAttributes, MsgThresholds
from aisexec_ipc.structure import NamedTuple

SERVICE: Final = 22
"""The service id in message headers. corosync drops these messages unread."""

# Control operations. Each is sent with a serial number and the sender's wall-clock time.


class Open(NamedTuple):
    """Opens or creates the queue `name` for the process `pid` on the sender. `flags` are MsgOpenFlag bits."""

    name: bytes
    pid: int
    flags: int
    attributes: MsgAttributes


class Close(NamedTuple):
    """Closes a queue that the sender has open."""

    open_serial: int


class SetRetention(NamedTuple):
    """Sets the retention time, in nanoseconds, of a queue that the sender has open."""

    open_serial: int
    retention: int


class SetThresholds(NamedTuple):
    """Sets the capacity thresholds of a queue that the sender has open."""

    open_serial: int
    thresholds: MsgThresholds


class Unlink(NamedTuple):
    """Frees a queue's name, and deletes the queue once it is closed."""

    name: bytes


class Purge(NamedTuple):
    """Deletes all messages in a queue."""

    name: bytes


class Expire(NamedTuple):
    """Deletes a queue whose retention time has passed, unless it was reopened after `close_time`."""

    queue: Key
    close_time: int


class GroupCreate(NamedTuple):
    """Creates an empty queue group with a MsgPolicy."""

    name: bytes
    policy: int


class GroupInsert(NamedTuple):
    """Adds a queue to a group. `members_max` is the sender's setting msg.queues_per_group."""

    group: bytes
    queue: bytes
    members_max: int


class GroupRemove(NamedTuple):
    """Removes a queue from a group. `members_max` is sent but ignored by receivers."""

    group: bytes
    queue: bytes
    members_max: int


class GroupDelete(NamedTuple):
    """Deletes a queue group, but not its queues."""

    name: bytes


class CancelReply(NamedTuple):
    """Announces that the call identified by `sender_id` has stopped waiting for a reply."""

    sender_id: int


class Complete(NamedTuple):
    """Announces that the sender has now received all message contents that it lacked in ring `ring_seq`."""

    ring_seq: int


Operation = (
    Open | Close | SetRetention | SetThresholds | Unlink | Purge | Expire
    | GroupCreate | GroupInsert | GroupRemove | GroupDelete | CancelReply | Complete
)  # fmt: skip

# Messages that carry or remove queued messages.


class Send(NamedTuple):
    """Appends the complete message `stored` to the queue or group `destination`."""

    serial: int
    destination: bytes
    priority: int
    data_size: int
    stored: bytes
    messages_max: int
    """The sender's setting msg.messages."""
    sender_id: int
    """The id of the call that waits for a reply to this message, or 0 if no reply is expected."""
    reply_room: int
    """The longest reply that the waiting call accepts, in bytes."""


class Reply(NamedTuple):
    """Answers the call `head.sender_id`. `tail` is the replier's name and the data."""

    head: MsgStored
    tail: bytes


class Epoch(NamedTuple):
    """Identifies one numbering of queue positions. Nodes in the same epoch agree on every position."""

    ring_seq: int
    nodeid: int
    """0 in normal operation. During synchronisation, the lowest member of this node's previous ring."""


class Removal(NamedTuple):
    """Removes messages from a queue: for each priority, those before the position given in `upto`."""

    queue: Key
    upto: tuple[int, ...]


class Taken(NamedTuple):
    """Removes the messages that the sender's clients have read. Nodes in another epoch ignore it."""

    serial: int
    """The operation's serial number, or 0 if the removals are being resent during synchronisation."""
    epoch: Epoch
    removals: Iterable[Removal]


class Content(NamedTuple):
    """A complete message, with the queue, priority and position of the placeholder that it replaces."""

    queue: Key
    priority: int
    position: int
    stored: bytes


class Contents(NamedTuple):
    """Carries message contents to the nodes that have only placeholders for them.

    `ring_seq` identifies the ring in which the queue positions are valid.
    """

    ring_seq: int
    contents: Iterable[Content]


class Supplied(NamedTuple):
    """Announces that the sender has sent all of its share of the contents of the work queue `name`."""

    ring_seq: int
    name: bytes


class BlockList(NamedTuple):
    """A part of the list of the sender's blocks of messages (see `blocks`)."""

    ring_seq: int
    is_last: bool
    ids: Sequence[bytes]


BLOCK_ID_SIZE: Final = 16


class DelayStatus(NamedTuple):
    """What the sender knows about the delayed jobs of durable queues when a ring begins."""

    ring_seq: int
    has_times: bool
    """True if the sender knows when each of them is due."""
    is_complete: bool
    """True if the sender has their contents."""
    known: int
    """The number of times that the sender has."""


# The entries of a snapshot, which STATE messages carry.


class AppliedEntry(NamedTuple):
    """The operations applied from one run of a node's daemon. `ended` is False for the current run."""

    nodeid: int
    serials: SerialRange
    ended: bool


class MovedEntry(NamedTuple):
    """A redirection: `queue` was merged into the older queue `into`, which has the same name."""

    queue: Key
    into: Key


class RefusedEntry(NamedTuple):
    """A Send that this partition refused. The merge checks whether another partition accepted it."""

    message: Key


class QueueEntry(NamedTuple):
    """A queue without its messages. The fields are those of `Queue`."""

    key: Key
    name: bytes
    attributes: MsgAttributes
    thresholds: MsgThresholds
    changed: Key
    linked: bool
    durable: bool
    reached: bool = False
    opener: Opener | None = None
    close_time: int = 0
    idle: int = 0
    """Nanoseconds since the queue was closed."""


class HeadsEntry(NamedTuple):
    """Lists consecutive messages of one queue and priority, as concatenated heads (see `items`)."""

    queue: Key
    priority: int
    heads: bytes


class SharedEntry(NamedTuple):
    """Takes the place of a HeadsEntry for consecutive blocks of messages that every member has."""

    queue: Key
    priority: int
    ids: Sequence[bytes]


class DelaysEntry(NamedTuple):
    """Lists delayed jobs of a work queue, as concatenated DELAY structures."""

    queue: Key
    delays: bytes


DELAY: Final = struct.Struct("<12sQ")
"""A job's identity, and the milliseconds until it is due."""


class MovesEntry(NamedTuple):
    """The partition's `Table.moves`, unless it has never delayed or requeued a job."""

    ring_seq: int
    number: int


class GroupEntry(NamedTuple):
    """A queue group without its members. `next` is its round-robin index."""

    key: Key
    name: bytes
    policy: int
    next: int


class MemberEntry(NamedTuple):
    """A queue's membership in a group, with the operation that inserted it."""

    inserted: Key
    queue: Key
    group: bytes


class UnlinkedEntry(NamedTuple):
    """The tombstone of an unlinked queue."""

    queue: Key


class LeftOpenEntry(NamedTuple):
    """A queue that the absent node `nodeid` may still have open."""

    queue: Key
    nodeid: int


class AwaitedEntry(NamedTuple):
    """A call on `nodeid` that waits for a reply of at most `room` bytes."""

    sender_id: int
    nodeid: int
    room: int


class EndEntry(NamedTuple):
    """Marks the end of a snapshot."""


Entry = (
    AppliedEntry | MovedEntry | RefusedEntry | QueueEntry | HeadsEntry | DelaysEntry | MovesEntry
    | SharedEntry | GroupEntry | MemberEntry | UnlinkedEntry | LeftOpenEntry | AwaitedEntry | EndEntry
)  # fmt: skip
