"""A simulated agent that elects its primary as `ocf:heartbeat:mariadb` does.

Every agent whose file is called `mariadb` behaves in this way, under any provider:

    service db {
        agent = ocf:heartbeat:mariadb
        standby = all
    }

A replica that runs without any score in the cluster publishes its GTID as `db.mariadb-gtid`. It then
gives 100 to the node of `node_list` with the highest GTID, or to the first of several. That takes the GTIDs
of `clone_max` - 1 nodes, or of all nodes if the replica has started without a primary and has seen no
promotion since. No replica elects while any node has a score. A start, a demotion and a stop delete the
node's own score. Only a promotion deletes the GTIDs. An empty GTID is never published.

The parameter `writer=1` lets the primary commit a row in each monitor. With `empty=1`, the servers begin
without a transaction. A test can also use a node's server, here in the world of the golden scripts:

    play(world, "service db: agent = ocf:heartbeat:mariadb; standby = all", "nodes 2", "ready")
    database = world.node("node1").electing.database()
    database.write()
    assert database.gtid == "0-1-2" and len(database.rows) == 2

In a plan with edits, the steps `data4` (with a writer), `data5` and `data6` (empty) use this agent, as in
`0 conf.add db data4`. In any other plan with an operator, `init database=1` adds such a service.

The server is in `mariadb_server.py`. The faults of all simulated agents apply to this one too.
"""

from __future__ import annotations

from collections.abc import Generator, Mapping, Sequence
from typing import Final

from aisexec.config.types.cluster import META, NODE_LIST
from aisexec.services.failover.amf.table.attributes import SCORE_PREFIX
from aisexec_ipc.layouts.amf import AttributeOperation
from aisexec_tools.sim.cluster.agents import (
    ACTED,
    ELECTING,
    FAILED,
    FIXED,
    PROMOTED,
    RUNS,
    is_agent_action,
    listed_nodes,
    notification_of,
    variables_of,
)
from aisexec_tools.sim.cluster.attribute_commands import AttributeCommands, Request, Script
from aisexec_tools.sim.cluster.database import RATE, TICK, Node
from aisexec_tools.sim.cluster.mariadb_server import CANNOT_CONNECT, MariaDb
from aisexec_tools.sim.cluster.software import STRAY_PREFIX
from aisexec_tools.sim.guard.processes import Process, Program

AGENT: Final = f"ocf:heartbeat:{ELECTING}"

WRITER, EMPTY, PARALLEL = "OCF_RESKEY_writer", "OCF_RESKEY_empty", "OCF_RESKEY_parallel"

ELECTED: Final = "100"

RELAY_LOG_POLL: Final = 1.0
"""The seconds for which the agent sleeps while the relay log has not been read."""

READ, WRITE, REMOVE = AttributeOperation.READ, AttributeOperation.WRITE, AttributeOperation.REMOVE


def is_electing(argv: Sequence[str]) -> bool:
    return is_agent_action(argv) and argv[-2].endswith(f"/{ELECTING}")


class ElectingAgent:
    """Adds the election and the data to the actions of a node's simulated agents."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._commands = AttributeCommands(node)
        kernel = node.guard.kernel
        self._find_other, kernel.find_program = kernel.find_program, self._find_program

    def database(self, port: str = "") -> MariaDb:
        """Return the server with this parameter `port`."""
        server = self._node.databases[ELECTING, port]
        assert isinstance(server, MariaDb)
        return server

    def _find_program(self, process: Process) -> Program | None:
        usual = self._find_other(process)
        if usual is None or not is_electing(process.argv) or process.argv[-1] == "meta-data":
            return usual
        return (lambda process: self._stop(process, usual)) if process.argv[-1] == "stop" else self._act

    def _stop(self, process: Process, usual: Program) -> None:
        env = variables_of(process)
        if (ELECTING, port := env.get(FIXED, "")) in self._node.databases and self.database(port).runs:
            self.database(port).shut_down()
        self._commands.run(process, _Action(env).delete_score(), lambda: usual(process))

    def _act(self, process: Process) -> None:
        guard, env, action = self._node.guard, variables_of(process), process.argv[-1]
        guard.components.record(ACTED, process.component)
        component = process.component.removeprefix(STRAY_PREFIX)
        status, output = guard.software.agents.act(component, action, env)
        port = env.get(FIXED, "")
        if status not in (RUNS, PROMOTED):
            if (ELECTING, port) in self._node.databases:
                self.database(port).witness.is_sound = False
            process.exit(status, output)
            return
        if (ELECTING, port) not in self._node.databases:
            self._node.databases[ELECTING, port] = MariaDb(self._node, port, is_empty=env.get(EMPTY) == "1")
            self.database(port).write_rate = float(env.get(RATE, 0))
            self.database(port).is_parallel = env.get(PARALLEL) == "1"
        call = _Action(env)
        script = call.perform(action, component, self.database(port))
        self._commands.run(process, script, lambda: process.exit(*call.failure or (status, output)))


class _Action:
    """One call of the agent."""

    def __init__(self, env: Mapping[str, str]) -> None:
        self._env = env
        self._here = env.get(f"{META}on_node", "")
        self._nodes = (env.get(NODE_LIST) or "").split()
        resource = env["OCF_RESOURCE_INSTANCE"]
        self._score, self._gtid = SCORE_PREFIX + resource, f"{resource}-gtid"
        self._waiting = f"{resource}-waiting-for-first-master"
        self.failure: tuple[int, str] | None = None

    def perform(self, action: str, component: str, database: MariaDb) -> Script:
        env = self._env
        match notification_of(env) if action == "notify" else action:
            case "start":
                if not database.start(component):
                    return
                database.set_semi_sync(is_enabled=True)
                primaries = [node for node in listed_nodes(env, "master") if node != self._here]
                if primaries:
                    database.follow(primaries[0])
                yield from self.delete_score()
                if not primaries:
                    yield Request(WRITE, "", self._waiting, "true")
                yield from self._monitor(database)
            case "monitor":
                database.component = component
                yield from self._monitor(database)
            case "promote":
                database.promote()
                for node in self._nodes:
                    yield Request(REMOVE, node, self._gtid)
            case "demote":
                database.witness.on_demoted()
                database.is_writable = False
                yield from self.delete_score()
            case "pre-promote":
                yield Request(REMOVE, "", self._waiting)
            case "post-promote" if listed_nodes(env, "promote") != [self._here]:
                yield from self._end_replication(database)
                database.follow(listed_nodes(env, "promote")[0])
            case "pre-demote" if listed_nodes(env, "demote") == [self._here]:
                # Setting `read_only` waits for the commits that are under way.
                while database.runs and database.has_pending_commit:
                    yield TICK
                database.is_writable = False
            case "post-demote" if listed_nodes(env, "demote") != [self._here]:
                yield from self._end_replication(database)

    def _end_replication(self, database: MariaDb) -> Script:
        """Wait only until the SQL thread has read the relay log. A stopped SQL thread leaves all as it is."""
        if not database.is_replica:
            return
        database.catch_up()
        database.stop_io_thread()
        while database.runs and database.sql_runs and database.relay_log and not database.is_parallel:
            yield RELAY_LOG_POLL
        # STOP SLAVE waits for the transaction that a worker has begun.
        while database.runs and database.sql_runs and database.relay_log and not database.apply_rate:
            yield TICK / 2
        database.follow("")

    def delete_score(self) -> Script:
        yield Request(REMOVE, "", self._score)

    def _monitor(self, database: MariaDb) -> Script:
        database.catch_up()
        if database.is_replica and database.io_error not in (0, CANNOT_CONNECT):
            self.failure = FAILED, f"ocf-exit-reason:MariaDB slave io has failed ({database.io_error})"
            return
        if database.is_primary and self._env.get(WRITER) == "1" and not database.has_pending_commit:
            database.write()
        if not database.is_writable and not (yield from self._has_any_score()):
            yield from self._elect(database)

    def _has_any_score(self) -> Generator[Request | float, str | None, bool]:
        for node in self._nodes:
            if (yield Request(READ, node, self._score)) is not None:
                return True
        return False

    def _elect(self, database: MariaDb) -> Script:
        needed = int(self._env[f"{META}clone_max"])
        if (yield Request(READ, "", self._waiting)) != "true":
            needed -= 1
        if database.gtid:
            yield Request(WRITE, "", self._gtid, database.gtid)
        positions, count = {}, 0
        for node in self._nodes:
            if gtid := (yield Request(READ, node, self._gtid)):
                count += 1
                if (number := gtid.split("-")[2]).isdigit():  # it is not with several domains
                    positions[node] = int(number)
        if count >= needed:
            # Without a candidate, the real agent's command names no node, which stands for its own.
            yield Request(WRITE, max(positions, key=positions.__getitem__, default=""), self._score, ELECTED)
