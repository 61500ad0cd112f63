"""The journal format of durable queues: one record for a queue's attributes, and one for each message."""

from __future__ import annotations

import struct
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from aisexec.services.base.serials import Key
from aisexec.services.data.msg.codec import pack_queue, unpack_queue
from aisexec.services.data.msg.items import size_of
from aisexec.services.data.msg.queue import Queue
from aisexec.services.data.msg.snapshot import stored_entry
from aisexec_ipc.layout import Buffer

PREFIX: Final = b"msg/"

_HEAD = struct.Struct("<QI")
_MESSAGE = struct.Struct("<QIBQ")
"""Key of a message record: the queue's serial number and node id, the priority, the record number."""


class MessageKey(NamedTuple):
    """The decoded journal key of a message. Within a queue and priority, `number` counts up without gaps."""

    queue: Key
    priority: int
    number: int


def head_key(queue: Key) -> bytes:
    return PREFIX + _HEAD.pack(queue.serial, queue.nodeid)


def message_key(queue: Key, priority: int, number: int) -> bytes:
    return PREFIX + _MESSAGE.pack(queue.serial, queue.nodeid, priority, number)


def parse_key(key: bytes) -> Key | MessageKey:
    """Decode a journal key. Return a MessageKey for a message, or the queue's Key for its attributes."""
    if len(key) == len(PREFIX) + _HEAD.size:
        serial, nodeid = _HEAD.unpack_from(key, len(PREFIX))
        return Key(nodeid, serial)
    serial, nodeid, priority, number = _MESSAGE.unpack_from(key, len(PREFIX))
    # Compaction decodes the key of every message, and the constructors are slow.
    return tuple.__new__(MessageKey, (tuple.__new__(Key, (nodeid, serial)), priority, number))


def pack_head(queue: Queue) -> bytes:
    """Encode a queue's attributes for the journal, without its opener and messages."""
    return pack_queue(stored_entry(queue))


def load_queues(entries: Mapping[bytes, Buffer]) -> Iterator[tuple[Queue, list[int]]]:
    """Yield each queue in a journal, with the record number of the first message of each priority."""
    queues: dict[Key, Queue] = {}
    messages: list[tuple[MessageKey, bytes]] = []
    for key, value in entries.items():
        parsed = parse_key(key)
        if isinstance(parsed, MessageKey):
            messages.append((parsed, bytes(value)))
        else:
            queues[parsed] = _load_head(parsed, bytes(value))
    firsts = {key: [0] * len(queue.areas) for key, queue in queues.items()}
    for record, item in sorted(messages, key=lambda one: one[0]):
        queue = queues.get(record.queue)
        if queue is not None:
            area = queue.areas[record.priority]
            if not area.messages:
                firsts[record.queue][record.priority] = record.number
            area.messages.append(item)
            area.used += size_of(item)
    for queue in queues.values():
        yield queue, firsts[queue.key]


def _load_head(key: Key, value: bytes) -> Queue:
    entry = unpack_queue(key, value)
    queue = Queue(key, entry.name, entry.attributes)
    queue.set_thresholds(entry.thresholds)
    queue.durable = True
    return queue
