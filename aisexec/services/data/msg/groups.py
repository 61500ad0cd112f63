"""Queue groups and their distribution policies. All nodes choose the same queue for each message."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from aisexec.services.base.serials import Key
from aisexec.services.data.msg.queue import Queue
from aisexec_ipc.layouts.msg import MsgPolicy


class Group:
    """A queue group: one destination name that distributes messages to several queues."""

    __slots__ = ("key", "members", "name", "next", "policy", "reached")

    def __init__(self, key: Key, name: bytes, policy: int) -> None:
        self.key = key
        self.name = name
        self.policy = policy
        self.members: dict[Key, tuple[Key, Queue]] = {}
        """The members in order of insertion. Maps a queue's key to (key of the insert operation, queue)."""
        self.next = 0
        """Index of the member that gets the next round-robin message."""
        self.reached = False
        """True while all member queues are nearly full."""

    @property
    def queues(self) -> list[Queue]:
        """The member queues, in order of insertion."""
        return [queue for _, queue in self.members.values()]

    def insert(self, inserted: Key, queue: Queue) -> None:
        """Append a queue to the members. `inserted` is the key of the insert operation."""
        self.members[queue.key] = inserted, queue
        queue.groups.add(self.name)

    def remove(self, queue: Queue) -> None:
        """Remove a member queue. The round robin continues in the same order without it."""
        index = list(self.members).index(queue.key)
        del self.members[queue.key]
        queue.groups.discard(self.name)
        if index < self.next:
            self.next -= 1
        if self.next >= len(self.members):
            self.next = 0

    def choose(self, nodeid: int, priority: int, fits: Callable[[Queue], bool]) -> Sequence[Queue]:
        """Return the member queues that get a message sent by `nodeid`. Full queues are never chosen."""
        queues = self.queues
        if self.policy == MsgPolicy.BROADCAST:
            return [queue for queue in queues if fits(queue)]
        turns = queues[self.next :] + queues[: self.next]
        usable = [queue for queue in turns if fits(queue)]
        local = [queue for queue in usable if queue.opener is not None and queue.opener.key.nodeid == nodeid]
        if local and self.policy == MsgPolicy.LOCAL_BEST_QUEUE:
            return [max(local, key=lambda queue: queue.areas[priority].size - queue.areas[priority].used)]
        if not local or self.policy == MsgPolicy.ROUND_ROBIN:
            local = [queue for queue in usable if queue.opener is not None] or usable
        for chosen in local[:1]:
            self.next = (queues.index(chosen) + 1) % len(queues)
        return local[:1]
