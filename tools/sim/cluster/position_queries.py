"""The clients `mysql` and `redis-cli`, which answer the daemon's query for a server's position.

The output has the real format, so the daemon's own parsers read it. A slow query returns what was true when
it began.
"""

from __future__ import annotations

from math import inf
from typing import Final

from aisexec_tools.sim.cluster.database import Database, Node
from aisexec_tools.sim.cluster.mariadb_server import CANNOT_CONNECT, OUT_OF_ORDER, MariaDb, gtids
from aisexec_tools.sim.cluster.redis_server import Redis
from aisexec_tools.sim.guard.processes import Process, Program

EPOCH: Final = 1_800_000_000

HANG_POLL: Final = 0.5

SLAVE_STATUS_COLUMNS: Final = 53

LOCK_WAIT_TIMEOUT: Final = 1205
"""The number that each error of the SQL thread has, except that of a diverged replica."""

STRICT_MODE_VIOLATED: Final = 1950

STOP_IO: Final = "stop slave io_thread"


class PositionQueries:
    """Finds the queries among the commands that a node's guard runs."""

    def __init__(self, node: Node) -> None:
        self._node = node
        kernel = node.guard.kernel
        self._find_other, kernel.find_program = kernel.find_program, self._find_program

    def _find_program(self, process: Process) -> Program | None:
        request = process.input + process.argv[-1]
        is_query = any(words in request for words in ("show slave status", "info replication", STOP_IO))
        return self._answer if is_query else self._find_other(process)

    def _answer(self, process: Process) -> None:
        servers = (server for server in self._node.databases.values() if server.runs)
        server = next((server for server in servers if process.component.endswith(server.component)), None)
        if server is None:
            process.exit(1, "Could not connect: No such file or directory")
            return
        server.queries += 1
        self._await_server(process, server, server.starts)

    def _await_server(self, process: Process, server: Database, starts: int) -> None:
        """Answer as soon as the server does not hang."""
        if not server.runs or server.starts != starts:
            process.exit(1, "Lost connection to server during query")
            return
        if server.query_time == inf:
            process.after(HANG_POLL, lambda: self._await_server(process, server, starts))
            return
        prompt = "Enter password: " * ("--password" in process.argv)
        if isinstance(server, MariaDb) and server.requires_tls and "--skip-ssl" in process.argv:
            process.finish(server.query_time, 1, "ERROR 1045 (28000): Access denied for user\n")
            return
        if server.query_error:
            number = 1040 if server.query_error == "Too many connections" else 2002
            # redis-cli exits with 0 after an error.
            status, prefix = (0, "ERR") if isinstance(server, Redis) else (1, f"ERROR {number} (HY000):")
            process.finish(server.query_time, status, f"{prefix} {server.query_error}\n")
            return
        server.catch_up()
        if isinstance(server, MariaDb) and STOP_IO in process.argv[-1]:
            server.stop_io_thread()
            process.finish(server.query_time, 0, prompt)
            return
        if not server.query_time:
            server.witness.on_queried()
        process.finish(server.query_time, 0, prompt + output_of(server))


def output_of(server: Database) -> str:
    if isinstance(server, Redis):
        return _info(server)
    assert isinstance(server, MariaDb)
    rows: list[list[object]] = [
        ["settings", int(not server.is_writable), int(server.is_semi_sync), server.flush_setting],
        ["rpl_semi_sync_master_no_tx", server.unwaited],
        ["rpl_semi_sync_master_status", "ON" if server.waits else "OFF"],
        # A real start takes more than a second, so no two runs have the same time.
        ["uptime", EPOCH + int(server.started_at) + server.starts],
        *([_slave_status(server)] if server.source else []),
        ["position", gtids(server.rows, by_server=True), _slave_position(server), "end"],
    ]
    return "".join("\t".join(map(str, row)) + "\n" for row in rows)


def _slave_position(server: MariaDb) -> str:
    replicated = gtids(row for row in server.rows if row in server.witness.copies)
    return ",".join(filter(None, (replicated, server.loaded_gtid)))


def _slave_status(server: MariaDb) -> list[object]:
    io_state = "Yes" if server.is_connected else "Connecting" if server.io_runs else "No"
    io_errors = {0: "", CANNOT_CONNECT: "error reconnecting to master"}
    sql_errors = {"": 0, OUT_OF_ORDER: STRICT_MODE_VIOLATED}
    columns = {
        1: server.source,
        10: io_state,
        11: "Yes" if server.sql_runs else "No",
        34: server.io_error,
        35: io_errors.get(server.io_error, "Got fatal error 1236 from master when reading data"),
        36: sql_errors.get(server.sql_error, LOCK_WAIT_TIMEOUT),
        37: server.sql_error,
        42: "Current_Pos",
        43: gtids(server.fetched) if server.relay_log or server.io_runs else "",
    }
    return [columns.get(place, "") for place in range(SLAVE_STATUS_COLUMNS)]


def _replica_line(replica: Redis) -> str:
    return f"ip={replica.name},port=6379,state=online,offset={replica.offset},lag={int(replica.silent_for)}"


def _info(server: Redis) -> str:
    link = {"master_host": server.source, "master_link_status": "up" if server.is_connected else "down"}
    fields = {
        "run_id": f"{server.node.nodeid:08x}{server.starts:032x}",
        "role": "master" if server.is_writable else "slave",
        **({} if server.is_writable else link),
        **{f"slave{place}": _replica_line(one) for place, one in enumerate(server.replicas())},
        "master_replid": server.history,
        "master_replid2": server.previous_history or "0" * 40,
        "master_repl_offset": server.offset,
        "second_repl_offset": server.previous_end,
    }
    return "# Replication\r\n" + "".join(f"{name}:{value}\r\n" for name, value in fields.items())
