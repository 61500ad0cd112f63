"""The journal format of durable queues: one record for a queue's attributes, and one for each message.

The times of delayed jobs have records of their own: see `written_times`.
"""

from __future__ import annotations

import struct
from collections import defaultdict
from collections.abc import Iterator, Mapping
from typing import Final

from aisexec.journal.records import NUMBER
from aisexec.journal.recovery import Value
from aisexec.services.base.serials import Key
from aisexec.services.data.msg.codec import pack_queue, unpack_queue
from aisexec.services.data.msg.items import size_of
from aisexec.services.data.msg.limits import MSG_HEADS_MAX
from aisexec.services.data.msg.queue import Queue
from aisexec.services.data.msg.snapshot import stored_entry
from aisexec.services.durable.owner import Slices
from aisexec_ipc.structure import NamedTuple

PREFIX: Final = b"msg/"
"""Begins the keys of queues and messages."""
TIMES: Final = b"msg-times/"
CLOCK: Final = b"msg-clock"
SERVICE_PREFIX: Final = b"msg"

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


def message_prefix(queue: Key, priority: int) -> bytes:
    """Return what precedes the record number in a `message_key`."""
    return message_key(queue, priority, 0)[: -NUMBER.size]


def times_prefix(queue: Key) -> bytes:
    """Return what precedes the page number in the key of a queue's times."""
    return TIMES + _HEAD.pack(queue.serial, queue.nodeid)


def parse_times_key(key: bytes) -> tuple[Key, int]:
    """Return the queue and the page number."""
    serial, nodeid = _HEAD.unpack_from(key, len(TIMES))
    return Key(nodeid, serial), NUMBER.unpack_from(key, len(TIMES) + _HEAD.size)[0]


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


def load_queues(entries: Mapping[bytes, Value]) -> Iterator[tuple[Queue, list[int]]]:
    """Yield the queues of `take_queues`, and leave the entries unchanged."""
    return filter(None, take_queues(dict(entries), defaultdict(dict)))


def take_queues(
    entries: dict[bytes, Value], times: defaultdict[Key, dict[int, bytes]]
) -> Iterator[tuple[Queue, list[int]] | None]:
    """Empty the entries, and yield each queue with the record number of the first message of each priority.

    None ends a slice of work. `times` gets each queue's pages of times, before the first queue is yielded.
    """
    queues: dict[Key, Queue] = {}
    # The messages are sorted in pages, because sorting or rehashing all of them would be one long step.
    areas: defaultdict[tuple[Key, int], dict[int, dict[int, bytes]]] = defaultdict(lambda: defaultdict(dict))
    slices = Slices()
    while entries:
        key, found = entries.popitem()
        value = bytes(found)
        if not key.startswith(PREFIX):
            if key.startswith(TIMES):
                owner, page = parse_times_key(key)
                times[owner][page] = value
        elif isinstance(parsed := parse_key(key), MessageKey):
            areas[parsed.queue, parsed.priority][parsed.number // MSG_HEADS_MAX][parsed.number] = value
        else:
            queues[parsed] = _load_head(parsed, value)
        if slices.is_over(0):
            yield None
    for queue in reversed(queues.values()):
        firsts = []
        for priority, area in enumerate(queue.areas):
            pages = areas.pop((queue.key, priority), {})
            firsts.append(min(pages[min(pages)]) if pages else 0)
            for page in sorted(pages):
                for _, item in sorted(pages.pop(page).items()):
                    area.messages.append(item)
                    area.used += size_of(item)
                    if slices.is_over(0):
                        yield None
        yield queue, firsts


def _load_head(key: Key, value: bytes) -> Queue:
    entry = unpack_queue(key, value)
    queue = Queue(key, entry.name, entry.attributes)
    queue.set_thresholds(entry.thresholds)
    queue.durable = True
    queue.has_times = False
    return queue
