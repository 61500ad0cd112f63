"""A simulated MariaDB server with the settings of the manual's recipe.

A replica's IO thread copies its source's rows into a relay log, and its SQL thread applies them. A restart
discards the relay log, and leaves both threads stopped. A primary with semi-synchronous replication
acknowledges a row once a replica has received it. After SEMI_SYNC_TIMEOUT it stops waiting, until a replica
has received everything. A crash discards the rows that the primary has not acknowledged.

A replica on which root has written stops applying with error 1950, but keeps receiving and acknowledging.
Once its replication begins again, the source refuses it with error 1236.
"""

from __future__ import annotations

from collections.abc import Iterable
from math import inf
from typing import Final, Self

from aisexec_tools.sim.cluster.agents import COMMITTED, ELECTING, HAS_ROWS
from aisexec_tools.sim.cluster.database import Database, Node, Rate, Row, is_prefix

SEMI_SYNC_TIMEOUT: Final = 10.0

CANNOT_CONNECT, NOT_IN_BINLOG = 2003, 1236
"""The errors of the IO thread."""

OUT_OF_ORDER: Final = "An attempt was made to binlog a GTID that would create an out-of-order sequence number"
"""The SQL thread's error 1950."""


def gtids(rows: Iterable[Row], *, by_server: bool = False) -> str:
    """Return the last GTID of each domain, as in `gtid_current_pos`, or of each domain and server."""
    last = {(row.domain, row.nodeid * by_server): row for row in rows}
    ordered = sorted(last.values(), key=lambda row: (row.domain, row.number))
    return ",".join(row.gtid for row in ordered)


class MariaDb(Database):
    agent = ELECTING
    retry_time = 60.0
    stale_time = 5.0

    def __init__(self, node: Node, port: str, *, is_empty: bool = False) -> None:
        super().__init__(node, port, is_empty=is_empty)
        self.relay_log: list[Row] = []
        """The rows that the replica has received and not applied."""
        self.io_runs = self.sql_runs = False
        self.io_error = 0
        self.sql_error = ""
        self.is_semi_sync = False
        """The variable `rpl_semi_sync_master_enabled`, which the agent sets at each start."""
        self.waits = False
        """The status `Rpl_semi_sync_master_status`."""
        self.unwaited = 0
        """The status `Rpl_semi_sync_master_no_tx`. The rows that a replica applies count too."""
        self.flush_setting = 1
        """The variable `innodb_flush_log_at_trx_commit`."""

        self.apply_rate = inf
        """The rows per second that the SQL thread applies. With 0, a table is locked."""
        self.is_parallel = False
        """True if worker threads apply the rows. The SQL thread has then always read all of the relay log."""
        self.has_hook = True
        """False if the recipe's hook does not set `flush_setting` after a promotion."""
        self.requires_tls = False
        """True if the agent's account has `REQUIRE SSL`."""
        self.conflict = ""
        """The error with which the SQL thread stops at each row."""
        self.loaded_gtid = ""
        """A GTID of another domain that a dump has put into `gtid_slave_pos`."""

        self._errant: set[Row] = set()
        """The rows that root has written since the replication began. The IO thread ignores them."""
        self._pending: list[Row] = []
        """The rows whose commit waits for a replica."""
        self._uncommitted: list[Row] = []
        """The rows that a crash would discard, besides the pending ones."""
        self._applies = Rate()

    @property
    def gtid(self) -> str:
        return gtids(self.rows)

    @property
    def received(self) -> list[Row]:
        return self.rows + self.relay_log if self.relay_log and self.runs else self.rows

    @property
    def fetched(self) -> list[Row]:
        """The rows by which the IO thread knows its position."""
        return [row for row in self.received if row not in self._errant] if self._errant else self.received

    @property
    def is_replica(self) -> bool:
        """True if the agent takes the server for a replica."""
        return not self.is_writable and bool(self.source) and self.sql_runs

    @property
    def is_slow(self) -> bool:
        return super().is_slow or self.apply_rate < inf

    @property
    def has_pending_commit(self) -> bool:
        return bool(self._pending)

    # The server's process.

    def _begin(self) -> None:
        super()._begin()
        discarded = {*self._pending, *self._uncommitted}
        while self.rows and self.rows[-1] in discarded:
            self.rows.pop()
        self.relay_log, self._pending, self._uncommitted = [], [], []
        self._errant = set()
        self.io_runs = self.sql_runs = self.is_semi_sync = self.waits = False
        self.io_error, self.sql_error, self.unwaited, self.flush_setting = 0, "", 0, 1

    def shut_down(self) -> None:
        """Commit what is under way, as a clean stop does. The clients get no answer."""
        self._pending, self._uncommitted = [], []

    def respawn(self) -> None:
        """Kill the server, and start it again as `mysqld_safe` does. The agent takes no part in that."""
        assert self.runs
        self.node.guard.software.agents.on_stopped(self.component)
        self._begin()

    def set_semi_sync(self, *, is_enabled: bool) -> None:
        self.is_semi_sync = self.waits = is_enabled
        self._finish_commits()

    def _work(self, seconds: float) -> None:
        super()._work(seconds)
        self._finish_commits()

    # Writing.

    def write(self, count: int = 1, domain: int = 0) -> None:
        """Commit rows on the primary. They may be acknowledged later."""
        assert self.is_primary
        self._pending += self._append(count, domain)
        self._send()
        self._finish_commits()

    def write_without_commit(self) -> None:
        """Send the replicas a row whose commit does not reach the disk, so that a crash discards it."""
        assert self.is_primary
        self._uncommitted += self._append(1)
        self._send()

    def write_as_root(self, domain: int = 0) -> None:
        """Commit a row in spite of `read_only`, which makes a replica diverge."""
        self._errant.update(self._append(1, domain))
        self.witness.copies -= {row for row in self.relay_log if self._is_out_of_order(row)}

    def _is_out_of_order(self, row: Row) -> bool:
        return any(own.domain == row.domain for own in self._errant)

    def _write_as_client(self, count: int) -> None:
        if not self._pending:
            self.write(count)

    def _send(self) -> None:
        for replica in self.replicas():
            replica.catch_up()

    def _finish_commits(self) -> None:
        if not self._pending and (self.waits or not self.is_semi_sync):
            return
        copies = (replica.fetched for replica in self.replicas())
        copied = max((len(rows) for rows in copies if is_prefix(rows, self.rows)), default=0)
        is_level = copied == len(self.rows)
        while self._pending:
            row = self._pending[0]
            is_copied = len(self.rows) - len(self._pending) < copied
            if self.waits and not is_copied:
                if self.node.now < row.at + SEMI_SYNC_TIMEOUT:
                    return
                self.waits = False
            self.unwaited += self.is_semi_sync and not self.waits
            self._acknowledge(self._pending.pop(0))
            self._uncommitted = [] if self.flush_setting == 3 else [row]
        self.waits = self.is_semi_sync and (self.waits or is_level)

    def _acknowledge(self, row: Row) -> None:
        super()._acknowledge(row)
        node = self.node
        is_applied = any(row in reversed(replica.rows) for replica in self.replicas())
        has_quorum = node.serving and node.executive.quorate
        node.guard.components.record(COMMITTED, self.component, row, is_applied, has_quorum)

    def promote(self) -> None:
        """The agent stops both threads, and leaves the rest of the relay log unapplied."""
        self.io_runs = self.sql_runs = False
        self.flush_setting = 3 if self.has_hook else self.flush_setting
        self.node.guard.components.record(HAS_ROWS, self.component, frozenset(self.rows))
        super().promote()

    # Replication.

    def follow(self, source: str) -> None:
        """CHANGE MASTER and START SLAVE, or RESET SLAVE ALL. Both discard the relay log."""
        self.relay_log, self.io_error, self.sql_error = [], 0, ""
        self._errant = set()
        self.io_runs = self.sql_runs = bool(source)
        super().follow(source)

    def stop_io_thread(self) -> None:
        self.io_runs, self._connection = False, None

    def stop_sql_thread(self, error: str = "") -> None:
        self.sql_runs, self.sql_error = False, error

    def start_threads(self, *, with_io: bool = True) -> None:
        """START SLAVE, or only its SQL thread. If both threads were stopped, that discards the relay log."""
        if not (self.io_runs or self.sql_runs):
            self.relay_log = []
            self._errant = set()
        self.sql_runs, self.sql_error = bool(self.source), ""
        if with_io:
            self.io_runs, self.io_error, self._retry_at = bool(self.source), 0, 0.0
        self.catch_up()

    def catch_up(self, seconds: float = 0.0) -> None:
        if not self.runs:
            return
        if self.io_runs and self.source:
            self._receive(seconds)
        if self.sql_runs and self.relay_log:
            self._apply(seconds)

    def _connect(self, source: Self) -> bool:
        if is_prefix(self.fetched, source.rows):
            self.io_error = 0
        else:
            self.io_error = NOT_IN_BINLOG
            self.stop_io_thread()
        return self.io_runs

    def _receive(self, seconds: float) -> None:
        source = self._working_source()
        if source is None:
            if self.io_runs and self._connection is None:
                self.io_error = CANNOT_CONNECT
            return
        known = len(self.rows) + len(self.relay_log) - len(self._errant)
        if known != len(source.rows) and self._connect(source):
            count = self._transfers.take(self.receive_rate, seconds, len(source.rows) - known)
            self.relay_log += (rows := source.rows[known : known + count])
            self.witness.copies.update(row for row in rows if not self._is_out_of_order(row))

    def _apply(self, seconds: float) -> None:
        if self.conflict:
            self.stop_sql_thread(self.conflict)
            return
        if self.apply_rate and any(map(self._is_out_of_order, self.relay_log)):
            self.stop_sql_thread(OUT_OF_ORDER)
            return
        count = self._applies.take(self.apply_rate, seconds, len(self.relay_log))
        self.rows += self.relay_log[:count]
        del self.relay_log[:count]
        self.unwaited += count * self.is_semi_sync
