"""A table that a process group replicates.  See docs/programming/cpg.md.

    python replicated.py        reads the lines `set KEY VALUE` and `get KEY`
"""

import contextlib
import json
import math
import os
import queue
import sys
import threading
import uuid
from typing import Any

import libais
from libais import cpg

Member = tuple[int, int]
"""A node id and a process id."""

printing = threading.Lock()


def show(line: str) -> None:
    with printing:  # otherwise the lines of two threads can mix
        print(line, flush=True)


def encode(kind: str, **fields: Any) -> bytes:
    return json.dumps({"kind": kind, **fields}).encode()


class Replica:
    """One copy of the table.  Only delivered messages change it, so all members do the same."""

    def __init__(self, cluster: libais.Connection) -> None:
        self.cluster = cluster
        self.group = cluster.group("table")
        self.me = cluster.nodeid(), os.getpid()
        self.table: dict[str, str] = {}
        self.epoch = 0  # counts the exchanges that have ended with quorum
        self.changes = 0
        self.members: set[Member] = set()
        self.exchange = ""  # the id of the running exchange of states, or of the last one
        self.offers: dict[Member, dict[str, Any]] = {}
        self.is_ready = False
        self.replies: queue.SimpleQueue[bytes] = queue.SimpleQueue()  # at most three for each exchange

    def send(self, message: bytes) -> None:
        with contextlib.suppress(ConnectionError):  # the group is joined again, which starts an exchange
            self.group.send(message, timeout=math.inf)

    def reply(self, kind: str, **fields: Any) -> None:
        """Send from another thread, because a member with a large backlog cannot send until it has read."""
        self.replies.put(encode(kind, **fields))

    def send_replies(self) -> None:
        while True:
            self.send(self.replies.get())

    def run(self) -> None:
        for event in self.group:
            if isinstance(event, cpg.ConfigChange):
                self.on_members({(member.nodeid, member.pid) for member in event.members})
            else:
                self.on_message((event.nodeid, event.pid), json.loads(event.message))

    def on_members(self, members: set[Member]) -> None:
        self.members = members
        self.is_ready = False
        self.exchange = ""
        if self.me == min(members):
            self.reply("begin", exchange=uuid.uuid4().hex)

    def on_message(self, sender: Member, message: dict[str, Any]) -> None:
        if message["kind"] == "set":
            self.on_set(sender, message["key"], message["value"])
        elif message["kind"] == "begin":
            self.is_ready = False
            self.exchange = message["exchange"]
            self.offers = {}
            rank = [self.epoch, self.changes]
            self.reply("offer", exchange=self.exchange, rank=rank, quorum=self.cluster.has_quorum(math.inf))
        elif message["exchange"] != self.exchange:
            pass  # a change of the members has cut that exchange short
        elif message["kind"] == "offer":
            self.offers[sender] = message
            if self.offers.keys() == self.members and self.me == self.winner():
                self.reply("state", exchange=self.exchange, table=self.table)
        else:
            self.table = message["table"]
            self.epoch, self.changes = self.offers[sender]["rank"]
            self.epoch += all(offer["quorum"] for offer in self.offers.values())
            self.is_ready = True
            show(f"ready with {len(self.members)} members and {self.changes} changes")

    def winner(self) -> Member:
        """Return the member whose state survives: the last to have had quorum, with the most changes."""
        return max(sorted(self.offers), key=lambda member: self.offers[member]["rank"])

    def on_set(self, sender: Member, key: str, value: str) -> None:
        if self.is_ready:
            self.table[key] = value
            self.changes += 1
        if sender == self.me:
            show(f"stored {key}" if self.is_ready else f"refused {key}: the group is changing")


def main() -> None:
    with libais.connect() as cluster:
        replica = Replica(cluster)
        threading.Thread(target=replica.run, daemon=True).start()
        threading.Thread(target=replica.send_replies, daemon=True).start()
        for line in sys.stdin:
            match line.split(maxsplit=2):
                case ["set", key, value] if cluster.has_quorum(math.inf):
                    replica.send(encode("set", key=key, value=value.strip()))
                case ["set", key, _]:
                    show(f"refused {key}: this node has no quorum")
                case ["get", key]:
                    show(f"{key} = {replica.table.get(key)}")


if __name__ == "__main__":
    main()
