"""A simulated agent that drives a Redis server as `ocf:heartbeat:redis` does.

Every agent whose file is called `redis` behaves in this way. It gets its score as any simulated agent does.
A start, a demotion, `post-demote` and `post-promote` all point the server at the primary, or at no host if
there is none. With a primary, they end only once the link is up. A monitor does not look at the link.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from aisexec.config.types.cluster import META
from aisexec_tools.sim.cluster.agents import (
    ACTED,
    FIXED,
    PROMOTED,
    RUNS,
    is_agent_action,
    listed_nodes,
    notification_of,
    variables_of,
)
from aisexec_tools.sim.cluster.database import RATE, Node
from aisexec_tools.sim.cluster.redis_server import AGENT_NAME, NO_PRIMARY, Redis
from aisexec_tools.sim.cluster.software import STRAY_PREFIX
from aisexec_tools.sim.guard.processes import Process, Program

AGENT: Final = f"ocf:heartbeat:{AGENT_NAME}"

SCORE: Final = 101
"""The real agent's score of a replica with the default priority and one client."""

LINK_POLL: Final = 1.0
"""The seconds for which the agent sleeps while the link is down."""


class RedisAgent:
    """Adds the data and the replication to the actions of a node's simulated agents."""

    def __init__(self, node: Node) -> None:
        self._node = node
        kernel = node.guard.kernel
        self._find_other, kernel.find_program = kernel.find_program, self._find_program

    def database(self, port: str = "") -> Redis:
        """Return the server with this parameter `port`."""
        server = self._node.databases[AGENT_NAME, port]
        assert isinstance(server, Redis)
        return server

    def _find_program(self, process: Process) -> Program | None:
        usual, argv = self._find_other(process), process.argv
        is_redis = is_agent_action(argv) and argv[-2].endswith(f"/{AGENT_NAME}")
        return self._act if usual and is_redis and argv[-1] not in ("meta-data", "stop") else usual

    def _act(self, process: Process) -> None:
        guard, env, action = self._node.guard, variables_of(process), process.argv[-1]
        guard.components.record(ACTED, process.component)
        component = process.component.removeprefix(STRAY_PREFIX)
        status, output = guard.software.agents.act(component, action, env)
        port = env.get(FIXED, "")
        if status not in (RUNS, PROMOTED):
            if (failed := self._node.databases.get((AGENT_NAME, port))) is not None:
                failed.witness.is_sound = False
            process.exit(status, output)
            return
        if (AGENT_NAME, port) not in self._node.databases:
            self._node.databases[AGENT_NAME, port] = Redis(self._node, port)
            self.database(port).write_rate = float(env.get(RATE, 0))
        server = self.database(port)
        server.component = component
        match notification_of(env) if action == "notify" else action:
            case "start" if server.start(component):
                _follow_primary(process, server, env)
            case "demote":
                server.witness.on_demoted()
                _follow_primary(process, server, env)
            case "post-demote" | "post-promote" if server.runs and not server.is_writable:
                _follow_primary(process, server, env)
            case "promote":
                server.promote()
                process.exit(status, output)
            case _:
                process.exit(status, output)


def _follow_primary(process: Process, server: Redis, env: Mapping[str, str]) -> None:
    is_promotion = notification_of(env) == "post-promote"
    demoted = listed_nodes(env, "demote") if notification_of(env) == "post-demote" else []
    listed = listed_nodes(env, "promote" if is_promotion else "master")
    primary = next((node for node in listed if node not in (env.get(f"{META}on_node"), *demoted)), "")
    # The agent leaves a working link to the last primary as it is, also after that one's demotion.
    if not server.is_connected or primary not in ("", server.source):
        server.follow(primary or NO_PRIMARY)

    def await_link() -> None:
        if primary and not server.is_connected:
            server.waiting_action = process
            process.after(LINK_POLL, await_link)
        else:
            process.exit()

    await_link()
