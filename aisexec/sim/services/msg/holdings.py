"""What a node holds of queues, as checkers compare it."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from aisexec.services.msg.engine import Msg
from aisexec.services.msg.items import content_of
from aisexec.services.msg.queue import Queue
from aisexec.sim.services.simulated import Handle, References

_SERIAL = re.compile(rb"message (\d+) ")


class QueueHeld(NamedTuple):
    """A queue."""

    name: str
    linked: bool
    persistent: bool
    opener: tuple[int, int] | None
    """Node and serial number."""
    messages: tuple[int, ...]
    """What tells messages of the workload from each other, in order; 0: it is not here yet."""
    used: tuple[int, ...]
    """Bytes by priority."""


class QueuesHeld(NamedTuple):
    """All that a node knows."""

    queues: Mapping[tuple[int, int], QueueHeld]
    groups: Mapping[str, tuple[tuple[int, int], ...]]
    """Queues in their order, the one behind the last that got a message first."""
    asked: frozenset[int]
    handles: Mapping[Handle, str]
    read: tuple[str, ...]
    """Names of the queues that programs of this node can read."""
    goes_on: bool = False
    """Durable ones may change, so the node has the newest state."""
    waits: bool = False
    """For quorum."""


def hold(engine: Msg, pids: Mapping[int, int]) -> QueuesHeld:
    """See SimulatedService."""
    programs = engine.calls.programs.values()
    readers = [engine.calls.reading.get(opened.serial) for one in programs for opened in one.opens.values()]
    return QueuesHeld(
        {key: _queue(queue) for key, queue in engine.table.queues.items()},
        {
            name.decode(): tuple(
                queue.key for queue in group.queues[group.next :] + group.queues[: group.next]
            )
            for name, group in engine.table.groups.items()
        },
        frozenset(engine.table.asked),
        {
            (program.client.pid, number): opened.name.decode()
            for program in programs
            for number, opened in program.opens.items()
        },
        tuple(sorted(reader.queue.name.decode() for reader in readers if reader is not None)),
        engine._keeping is not None and engine._keeping.goes_on,
        engine._waits,
    )


def _queue(queue: Queue) -> QueueHeld:
    return QueueHeld(
        queue.name.decode(),
        queue.linked,
        queue.persistent,
        None if queue.opener is None else tuple(queue.opener.key),  # type: ignore[arg-type]
        tuple(_serial(item) for area in queue.areas for item in area.messages),
        tuple(area.used for area in queue.areas),
    )


def _serial(item: bytes) -> int:
    found = _SERIAL.search(content_of(item), 0, 4096)
    return int(found[1]) if found else 0


def left_behind(content: QueuesHeld, clock: int) -> Iterator[str]:
    """See SimulatedService."""
    for queue in content.queues.values():
        if queue.opener is not None or not queue.linked or not queue.persistent:
            yield f"queue {queue.name!r} (linked: {queue.linked}), opened by {queue.opener}"
    if content.asked:
        yield f"questions {sorted(content.asked)[:5]}"


def _open_here(content: QueuesHeld) -> Mapping[str, int]:
    return Counter(content.read)


def _open_by(content: QueuesHeld, nodeid: int) -> Mapping[str, int]:
    openers = ((queue.name, queue.opener) for queue in content.queues.values())
    return Counter(name for name, opener in openers if opener is not None and opener[0] == nodeid)


REFERENCES = References(_open_here, _open_by)
