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
without a transaction. A test can also use a node's `Database`, here in the world of the golden scripts:

    play(world, "service db: agent = ocf:heartbeat:mariadb; standby = all", "nodes 2", "ready")
    database = world.node("node1").electing.database()
    database.write()
    assert database.gtid == "0-1-2" and len(database.rows) == 2

In a plan with edits, the steps `data4` (with a writer), `data5` and `data6` (empty) use this agent, as in
`0 conf.add db data4`. In any other plan with an operator, `init database=1` adds such a service.

A replica receives each row at once if it runs, follows the primary and can reach it. The rows outlast a loss
of power. The faults of all simulated agents apply to this one too.
"""

from __future__ import annotations

from collections.abc import Generator, Mapping, Sequence
from typing import Final, NamedTuple, Protocol

from aisexec.config.types.cluster import META, NODE_LIST
from aisexec.services.failover.amf.table.attributes import SCORE_PREFIX
from aisexec_ipc.layouts.amf import AttributeOperation
from aisexec_tools.sim.cluster import attribute_commands
from aisexec_tools.sim.cluster.agents import (
    ACTED,
    COMMITTED,
    ELECTING,
    FIXED,
    HAS_ROWS,
    PROMOTED,
    RUNS,
    is_agent_action,
    listed_nodes,
    notification_of,
    variables_of,
)
from aisexec_tools.sim.cluster.attribute_commands import AttributeCommands, Request, Script
from aisexec_tools.sim.cluster.software import STRAY_PREFIX
from aisexec_tools.sim.guard.processes import Process, Program

AGENT: Final = f"ocf:heartbeat:{ELECTING}"

WRITER, EMPTY = "OCF_RESKEY_writer", "OCF_RESKEY_empty"

ELECTED: Final = "100"

READ, WRITE, REMOVE = AttributeOperation.READ, AttributeOperation.WRITE, AttributeOperation.REMOVE


class Node(attribute_commands.Node, Protocol):
    @property
    def peers(self) -> Mapping[int, Node]: ...
    @property
    def electing(self) -> ElectingAgent: ...


class Row(NamedTuple):
    """A transaction, with the node that has committed it."""

    nodeid: int
    at: float


FIRST_ROW: Final = Row(1, 0.0)
"""The transaction that has set up all servers, unless they are empty."""


def is_electing(argv: Sequence[str]) -> bool:
    return is_agent_action(argv) and argv[-2].endswith(f"/{ELECTING}")


class Database:
    """One node's server."""

    def __init__(self, node: Node, port: str, *, is_empty: bool) -> None:
        self._node, self._port = node, port
        self.rows: list[Row] = [] if is_empty else [FIRST_ROW]
        self.component = ""
        """The component that has started the server last."""
        self.source = ""
        """The name of the node from which the server replicates."""
        self.is_writable = False

    @property
    def gtid(self) -> str:
        return f"0-{self.rows[-1].nodeid}-{len(self.rows)}" if self.rows else ""

    @property
    def runs(self) -> bool:
        return self.component in self._node.guard.kernel.workloads

    @property
    def is_primary(self) -> bool:
        return self.runs and self.is_writable

    def write(self) -> None:
        """Commit a row on the primary."""
        assert self.is_primary
        node = self._node
        self.rows.append(row := Row(node.nodeid, node.now))
        replicas = [server for server in self._servers().values() if server is not self]
        for replica in replicas:
            replica.catch_up()
        is_copied = any(replica.rows[-1:] == [row] for replica in replicas)
        has_quorum = node.serving and node.executive.quorate
        node.guard.components.record(COMMITTED, self.component, row, is_copied, has_quorum)

    def promote(self) -> None:
        self.source, self.is_writable = "", True
        self._node.guard.components.record(HAS_ROWS, self.component, frozenset(self.rows))

    def catch_up(self) -> None:
        """Copy the rows of the server that this one follows. Rows that only this one had are lost."""
        source = self._servers().get(self.source)
        if self.runs and source is not None and source.is_primary and not self._is_cut_off(source):
            self.rows = list(source.rows)

    def _servers(self) -> dict[str, Database]:
        found = {f"node{nodeid}": node.electing.databases for nodeid, node in self._node.peers.items()}
        return {name: servers[self._port] for name, servers in found.items() if self._port in servers}

    def _is_cut_off(self, other: Database) -> bool:
        return self._node.world.is_cut(self._node.nodeid, other._node.nodeid)


class ElectingAgent:
    """Adds the election and the data to the actions of a node's simulated agents."""

    def __init__(self, node: Node) -> None:
        self._node = node
        self._commands = AttributeCommands(node)
        self.databases: dict[str, Database] = {}
        """The servers by their parameter `port`."""
        kernel = node.guard.kernel
        self._find_other, kernel.find_program = kernel.find_program, self._find_program

    def database(self, port: str = "") -> Database:
        return self.databases[port]

    def _find_program(self, process: Process) -> Program | None:
        usual = self._find_other(process)
        if usual is None or not is_electing(process.argv) or process.argv[-1] == "meta-data":
            return usual
        return (lambda process: self._stop(process, usual)) if process.argv[-1] == "stop" else self._act

    def _stop(self, process: Process, usual: Program) -> None:
        self._commands.run(process, _Action(variables_of(process)).delete_score(), lambda: usual(process))

    def _act(self, process: Process) -> None:
        guard, env, action = self._node.guard, variables_of(process), process.argv[-1]
        guard.components.record(ACTED, process.component)
        component = process.component.removeprefix(STRAY_PREFIX)
        status, output = guard.software.agents.act(component, action, env)
        if status not in (RUNS, PROMOTED):
            process.exit(status, output)
            return
        port = env.get(FIXED, "")
        database = self.databases.setdefault(port, Database(self._node, port, is_empty=env.get(EMPTY) == "1"))
        script = _Action(env).perform(action, component, database)
        self._commands.run(process, script, lambda: process.exit(status, output))


class _Action:
    """One call of the agent."""

    def __init__(self, env: Mapping[str, str]) -> None:
        self._env = env
        self._here = env.get(f"{META}on_node", "")
        self._nodes = (env.get(NODE_LIST) or "").split()
        resource = env["OCF_RESOURCE_INSTANCE"]
        self._score, self._gtid = SCORE_PREFIX + resource, f"{resource}-gtid"
        self._waiting = f"{resource}-waiting-for-first-master"

    def perform(self, action: str, component: str, database: Database) -> Script:
        env = self._env
        match notification_of(env) if action == "notify" else action:
            case "start":
                database.component, database.is_writable = component, False
                primaries = [node for node in listed_nodes(env, "master") if node != self._here]
                database.source = primaries[0] if primaries else ""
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
                database.is_writable = False
                yield from self.delete_score()
            case "pre-promote":
                yield Request(REMOVE, "", self._waiting)
            case "post-promote" if listed_nodes(env, "promote") != [self._here]:
                database.source = listed_nodes(env, "promote")[0]
                database.catch_up()
            case "pre-demote" if listed_nodes(env, "demote") == [self._here]:
                database.is_writable = False
            case "post-demote" if listed_nodes(env, "demote") != [self._here]:
                database.source = ""

    def delete_score(self) -> Script:
        yield Request(REMOVE, "", self._score)

    def _monitor(self, database: Database) -> Script:
        database.catch_up()
        if database.is_primary and self._env.get(WRITER) == "1":
            database.write()
        if not database.is_writable and not (yield from self._has_any_score()):
            yield from self._elect(database)

    def _has_any_score(self) -> Generator[Request, str | None, bool]:
        for node in self._nodes:
            if (yield Request(READ, node, self._score)) is not None:
                return True
        return False

    def _elect(self, database: Database) -> Script:
        needed = int(self._env[f"{META}clone_max"])
        if (yield Request(READ, "", self._waiting)) != "true":
            needed -= 1
        if database.gtid:
            yield Request(WRITE, "", self._gtid, database.gtid)
        positions = {}
        for node in self._nodes:
            if gtid := (yield Request(READ, node, self._gtid)):
                positions[node] = int(gtid.split("-")[2])
        if len(positions) >= needed:
            # Without a candidate, the real agent's command names no node, which stands for its own.
            yield Request(WRITE, max(positions, key=positions.__getitem__, default=""), self._score, ELECTED)
