"""A simulated Redis 7 with `appendonly yes` and `appendfsync always`.

Replication is asynchronous, and a replica applies what it receives at once. An offset counts the bytes of one
history. A promotion begins a history that continues the previous one. A restart keeps the rows, and begins a
history from offset 0. A replica that cannot continue its history gets a full copy, and loses its own rows.
"""

from __future__ import annotations

from typing import Final, Self

from aisexec_tools.sim.cluster.database import Database, Node, Row

AGENT_NAME: Final = "redis"

NO_PRIMARY: Final = "no-such-master"
"""The host that the agent lets a replica follow while there is no primary."""

ROW_BYTES, PING_BYTES = 40, 14

PING_INTERVAL: Final = 10.0


class Redis(Database):
    agent = AGENT_NAME
    retry_time = 1.0
    stale_time = 30.0

    def __init__(self, node: Node, port: str, *, is_empty: bool = False) -> None:
        super().__init__(node, port, is_empty=is_empty)
        self.history = self.previous_history = ""
        self.offset = 0
        self.previous_end = -1
        """The first offset that is not part of the previous history."""
        self.stream: list[tuple[int, Row | None]] = []
        """The rows and pings that the server can send, each with the offset after it."""
        self._histories = 0
        self._pinged_at = 0.0

    def _new_history(self) -> str:
        self._histories += 1
        return f"{self.node.nodeid:04x}{self._histories:04x}" * 5

    def _begin(self) -> None:
        super()._begin()
        self.history, self.previous_history = self._new_history(), ""
        self.offset, self.previous_end, self.stream, self.source = 0, -1, [], ""

    def _work(self, seconds: float) -> None:
        super()._work(seconds)
        if self.is_writable and self.node.now >= self._pinged_at + PING_INTERVAL:
            self._pinged_at = self.node.now
            if self.replicas():
                self._send([None])

    def write(self, count: int = 1) -> None:
        assert self.is_primary
        rows = self._append(count)
        self._send([*rows])
        for row in rows:
            self._acknowledge(row)

    def _send(self, rows: list[Row | None]) -> None:
        for row in rows:
            self.offset += PING_BYTES if row is None else ROW_BYTES
            self.stream.append((self.offset, row))
        for replica in self.replicas():
            replica.catch_up()

    def promote(self) -> None:
        if self.is_writable:
            return
        self.source = ""
        self._continue_as(self._new_history())
        super().promote()

    def _continue_as(self, history: str) -> None:
        self.previous_history, self.previous_end, self.history = self.history, self.offset + 1, history
        self._disconnect_replicas()

    def _disconnect_replicas(self) -> None:
        for replica in self.replicas():
            replica.follow(self.name)

    def follow(self, source: str) -> None:
        """REPLICAOF. The server's own replicas keep their connections, and get what it has written."""
        self.is_writable = False
        super().follow(source)

    def _connect(self, source: Self) -> bool:
        if not (source.is_writable or source.is_connected):
            return False
        is_same = self.history == source.history and self.offset <= source.offset
        is_earlier = self.history == source.previous_history and self.offset < source.previous_end
        is_in_backlog = self.offset == source.offset or self.offset in (end for end, _ in source.stream)
        if not ((is_same or is_earlier) and is_in_backlog):
            self.rows, self.offset, self.stream = list(source.rows), source.offset, [(source.offset, None)]
            self.history, self.previous_history, self.previous_end = source.history, "", -1
            source.stream = source.stream or [(source.offset, None)]
            self._disconnect_replicas()
        elif is_earlier:
            self._continue_as(source.history)
        return True

    def catch_up(self, seconds: float = 0.0) -> None:
        source = self._working_source() if self.runs and self.source else None
        if source is None or source.offset == self.offset:
            return
        first = len(source.stream)
        while first and source.stream[first - 1][0] > self.offset:
            first -= 1
        count = self._transfers.take(self.receive_rate, seconds, len(source.stream) - first)
        for self.offset, row in source.stream[first : first + count]:
            self.stream.append((self.offset, row))
            self.rows += [row] if row else []
