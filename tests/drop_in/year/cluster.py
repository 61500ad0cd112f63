"""The cluster of the year as its operator has it: commands to type, and states to wait for."""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for, released_package
from tests.drop_in.year import checks
from tests.drop_in.year.client import Client, Pause
from tests.drop_in.year.recipe import ADDRESS, Recipe, ask
from tests.drop_in.year.servers import PAIR, SPARE, TIMEOUT, Servers
from tests.harness.wait import wait_until

CLIENT = 50
"""The number of the client's host."""

EVIDENCE = "aisctl status || :; aisctl service why db || :; aisctl service history || :; ps -ef; ip address"


class Cluster:
    """Two servers with the recipe and a client. They begin with the release of the recipe."""

    def __init__(self, directory: Path, recipe: Recipe, addresses: Sequence[str], undo: ExitStack) -> None:
        """The client writes to the first of `addresses` that accepts its rows."""
        self.directory = directory
        self.recipe = recipe
        self.servers = servers = Servers(directory, package_for("12"), recipe.name, undo, recipe.links)
        self.typed: list[str] = []
        """The arguments of aisctl in the current act."""
        self.stops: list[Pause] = []
        """The times in which the operator wanted no writes, or no server had power."""
        self.backups: list[Path] = []
        self._diary = undo.enter_context((directory / "commands").open("w", buffering=1))
        if recipe.has_slow_fence:
            servers.outlets.act_as_board()
        if not recipe.has_third_vote:
            servers.cut_power(SPARE)
        for name in PAIR:
            servers.install(name, released_package(recipe.commit) if recipe.commit else None)
            recipe.prepare(servers[name])
        recipe.configure_cluster(servers)
        for name in recipe.nodes:
            self.run(name, "systemctl enable --now --no-block corosync")
        self.client = Client(self.servers.network.add_host(CLIENT), addresses, directory / "rows")
        undo.callback(self.client.close)

    def start_database(self) -> None:
        self.recipe.start_database(*(self.servers[name] for name in PAIR))
        self.wait_until_healthy()

    # Commands.

    def run(self, name: str, script: str) -> str:
        """Run a script that must succeed, and note it in the file `commands`."""
        print(f"{time.strftime('%T')} {name}# {script}", file=self._diary)
        output = self.servers[name].run(script, TIMEOUT)
        self._diary.write(output)
        return output

    def aisctl(self, name: str, arguments: str) -> str:
        self.typed.append(arguments)
        return self.run(name, f"cd /root; aisctl {arguments}")

    def installed(self, name: str, file: str) -> str:
        return self.servers[name].path(f"/etc/corosync/{file}").read_text()

    def apply(self, name: str, file: str, text: str) -> None:
        self.servers[name].path(f"/root/{file}").write_text(text)
        self.aisctl(name, f"config apply --yes {file}")

    @contextmanager
    def deliberate_stop(self) -> Iterator[None]:
        """No writes are expected in this block. The command that undoes the stop follows it."""
        start = time.time()
        yield
        self.stops.append(Pause(start, time.time()))

    # Observations.

    def status(self, name: str) -> dict[str, Any]:
        """Return the node's status, which is empty if its daemon does not answer."""
        status, output = self.servers[name].call("aisctl status --json 2>/dev/null", TIMEOUT)
        return json.loads(output) if 0 <= status <= 3 and output.startswith('{\n  "name"') else {}

    def sees_all_nodes(self, name: str) -> bool:
        count = len(self.recipe.nodes)
        return self.servers[name].call(f"corosync-quorumtool -s | grep -q 'Nodes: *{count}'")[0] == 0

    def history(self, name: str) -> list[dict[str, Any]]:
        return json.loads(self.servers[name].run("aisctl service history --json", TIMEOUT))["events"]

    def log(self, unit: str) -> list[dict[str, Any]]:
        """Return the latest lines of a unit's log on both nodes, in the form of the history."""
        command = f"journalctl -u {unit} -n 2000 -o json --output-fields=MESSAGE"
        lines = (json.loads(line) for name in PAIR for line in self.servers[name].run(command).splitlines())
        return [{"time": int(line["__REALTIME_TIMESTAMP"]) / 1e6, "text": line["MESSAGE"]} for line in lines]

    def look_at(self, name: str) -> checks.Seen:
        machine = self.servers[name]
        role = ask(machine, "select case when pg_is_in_recovery() then 'replica' else 'primary' end")
        if role is None and machine.call("pgrep -x postgres")[0] == 0:
            role = "not answering"
        if role == "replica" and self.replication().get(name) != "sync":
            role = "asynchronous replica"
        has_daemon = machine.call("systemctl is-active corosync")[0] == 0
        return checks.Seen(has_daemon, self._has_address(name), role or "")

    def replication(self) -> dict[str, str]:
        """Return the primary's sync_state of each replica that is connected to it."""
        query = "select application_name, sync_state from pg_stat_replication"
        primaries = filter(self._has_address, self.servers.running())
        answers = (ask(self.servers[name], query) for name in primaries)
        return dict(line.split("|") for answer in answers for line in (answer or "").splitlines())

    def _has_address(self, name: str) -> bool:
        return f" {ADDRESS}/" in self.servers[name].host.ip("address")

    @property
    def primary(self) -> str:
        (name,) = filter(self._has_address, self.servers.running())
        return name

    @property
    def replica(self) -> str:
        return other(self.primary)

    def postmaster(self, name: str) -> str:
        """Return the process id and the start time of the node's PostgreSQL, or "" if it has stopped."""
        return " ".join(self.servers[name].call("sed -n '1p;3p' /srv/pg/data/postmaster.pid 2>&-")[1].split())

    # Waits.

    def wait(self, condition: Callable[[], object], what: str | Callable[[], str], poll: float = 1.0) -> None:
        def holds() -> object:
            assert not self.servers.fenced, f"the cluster has fenced {self.servers.fenced}, which was running"
            return condition()

        wait_until(holds, TIMEOUT, what, poll)

    def wait_for_write(self) -> None:
        now = time.time()
        self.wait(lambda: self.client.last_write() > now, "writes resume", poll=0.2)

    def wait_for_state(self, *states: str) -> None:
        """Wait until db is in one of these states for all daemons, and their status agrees with the machines.

        A healthy service also needs a healthy cluster.
        """
        problem = ""

        def find_problem() -> str:
            machines = {name: self.look_at(name) for name in self.servers.running()}
            for name in (name for name, seen in machines.items() if seen.has_daemon):
                status = self.status(name)
                service = next((one for one in status.get("services", ()) if one["name"] == "db"), None)
                if service is None or service["in_transition"] or service["state"] not in states:
                    return f"db is {' or '.join(states)} for {name}, which says {service}"
                if states == ("healthy",) and status["state"] != "healthy":
                    return f"the cluster is healthy for {name}, which says {status['summary']!r}"
                if found := checks.disagreement(status, machines):
                    return found
            return "" if any(seen.has_daemon for seen in machines.values()) else "a daemon runs"

        def is_reached() -> bool:
            nonlocal problem
            problem = find_problem()
            return not problem

        self.wait(is_reached, lambda: problem)

    def wait_until_degraded(self) -> None:
        """Wait until the database takes writes without being able to fail over, and check its rows."""
        self.wait_for_write()
        self.wait_for_state("degraded")
        self._check_rows()

    def wait_until_healthy(self) -> None:
        """Wait until the database takes writes and can fail over, and check its rows."""
        self._check_rows()  # After a loss, the replica may never catch up.
        # This is only to ask for the status less often, which takes much more processor time.
        self.wait(lambda: "sync" in self.replication().values(), "a replica is synchronous", poll=0.5)
        self.wait_for_state("healthy")
        self._check_rows()

    def _check_rows(self) -> None:
        self.wait_for_write()
        acknowledged = self.client.rows()
        stored = wait_until(self._stored_rows, TIMEOUT, "the primary answers", poll=0.5)
        checks.check_rows(acknowledged, stored)

    def _stored_rows(self) -> list[int]:
        """Return the rows on the node with the address. There are none while no such node answers."""
        for name in filter(self._has_address, self.servers.running()):
            return [int(row) for row in (ask(self.servers[name], "select n from numbers") or "").split()]
        return []


@contextmanager
def running_cluster(
    directory: Path, recipe: Recipe, addresses: Sequence[str] = (ADDRESS,)
) -> Iterator[Cluster]:
    """Yield a cluster without a database. After a failure, `directory` has each machine's state and log."""
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as undo:
        cluster = Cluster(directory, recipe, addresses, undo)
        try:
            cluster.wait(lambda: cluster.status(PAIR[0]).get("state") == "healthy", "the cluster forms")
            yield cluster
        except BaseException:
            for name in cluster.servers.running():
                script = f"{EVIDENCE}; journalctl --no-pager -o short-precise"
                (directory / f"{name}.txt").write_text(cluster.servers[name].call(script, TIMEOUT)[1])
            raise


def other(name: str) -> str:
    return PAIR[1 - PAIR.index(name)]
