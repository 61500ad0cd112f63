"""Durable queues as keys and values of a journal: the head of each, and its messages by running numbers."""

from __future__ import annotations

import struct
from collections.abc import Iterator, Mapping
from typing import Final, NamedTuple

from aisexec.services.msg.entries import QUEUE_ENTRY, pack_queue
from aisexec.services.msg.items import size_of
from aisexec.services.msg.queue import Queue
from aisexec.services.serials import Key
from aisexec_ipc.layout import Buffer

PREFIX: Final = b"msg/"

_HEAD = struct.Struct("<QI")
_MESSAGE = struct.Struct("<QIBQ")
"""Serial number and node of the queue, priority, running number."""


class MessageKey(NamedTuple):
    """Of a message; numbers follow each other without a gap."""

    queue: Key
    priority: int
    number: int


def head_key(queue: Key) -> bytes:
    """Of what a queue is."""
    return PREFIX + _HEAD.pack(queue.serial, queue.nodeid)


def message_key(queue: Key, priority: int, number: int) -> bytes:
    """Of a message."""
    return PREFIX + _MESSAGE.pack(queue.serial, queue.nodeid, priority, number)


def parse_key(key: bytes) -> Key | MessageKey:
    """Of a head, or of a message."""
    if len(key) == len(PREFIX) + _HEAD.size:
        serial, nodeid = _HEAD.unpack_from(key, len(PREFIX))
        return Key(nodeid, serial)
    serial, nodeid, priority, number = _MESSAGE.unpack_from(key, len(PREFIX))
    return MessageKey(Key(nodeid, serial), priority, number)


def pack_head(queue: Queue) -> bytes:
    """All but who has it open, and its messages."""
    return pack_queue(queue, None, changed=queue.key) + queue.name


def load_queues(entries: Mapping[bytes, Buffer]) -> Iterator[tuple[Queue, list[int]]]:
    """Those that a journal holds, with the numbers of the first message of each priority."""
    queues: dict[Key, Queue] = {}
    messages: list[tuple[MessageKey, bytes]] = []
    for key, value in entries.items():
        parsed = parse_key(key)
        if isinstance(parsed, MessageKey):
            messages.append((parsed, bytes(value)))
        else:
            queues[parsed] = _load_head(parsed, bytes(value))
    firsts = {key: [0] * len(queue.areas) for key, queue in queues.items()}
    for place, item in sorted(messages, key=lambda one: one[0]):
        queue = queues.get(place.queue)
        if queue is not None:
            area = queue.areas[place.priority]
            if not area.messages:
                firsts[place.queue][place.priority] = place.number
            area.messages.append(item)
            area.used += size_of(item)
    for queue in queues.values():
        yield queue, firsts[queue.key]


def _load_head(key: Key, value: bytes) -> Queue:
    entry = QUEUE_ENTRY.unpack(value)
    queue = Queue(key, value[QUEUE_ENTRY.size :], entry.attributes)
    queue.set_thresholds(entry.thresholds)
    queue.durable = True
    return queue
