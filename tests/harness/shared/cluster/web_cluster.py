"""A real cluster that runs a web service behind a virtual IP, and a client that records the answers."""

from __future__ import annotations

import shlex
import sys
import time
from collections.abc import Callable
from pathlib import Path

from aisexec_tools.lab import Network
from tests.harness.answers import Answer, Observer, active_nodes, longest_outage, without_stalls
from tests.harness.cluster import Cluster, prefix
from tests.harness.config_file import Settings
from tests.harness.node import ROOT
from tests.harness.power import lose_power
from tests.harness.wait import wait_until

PORT = 8000
WEB = shlex.join([sys.executable, "-I", "-S", str(ROOT / "tests/harness/web.py")])
VIRTUAL = "10.77.0.100"
TIMEOUT = 30.0

SERVICE = f"""
service web {{
    run = {WEB} serve {PORT}
    check = {WEB} check {PORT} CHECKED
    every = 500ms
    start = 10s
    address = {VIRTUAL}/24
}}
"""

TAKEOVER = 4.2
"""The failover time after a node failure with a 1 s token timeout, in seconds, as the manual guarantees."""


class WebCluster:
    """A cluster with a web service, and a client host. The ring uses only the first of two networks."""

    def __init__(
        self,
        directory: Path,
        extra: str = "",
        mix: str = "aaa",
        quorum: dict[str, object] | None = None,
        token: int = 1000,
    ) -> None:
        settings = Settings(
            totem={"token": token, "token_coefficient": 0}, quorum=quorum or {}, extra=extra
        )
        self.cluster = Cluster(mix, directory, settings, Network(prefix(), links=2))
        self.nodes = self.cluster.nodes
        host = self.cluster.network.add_host(9)
        self._direct = [node.host.addresses[1] for node in self.nodes.values()]
        self._observer = Observer(host, [VIRTUAL, *self._direct], PORT, directory / "answers")
        self.checked = directory / "checked"
        """This file holds the process id of the server that last passed its health check."""
        self.checked.touch()
        for node in self.nodes.values():
            (node.directory / "amf.conf").write_text(SERVICE.replace("CHECKED", str(self.checked)))

    def close(self) -> None:
        self._observer.close()
        self.cluster.close()

    def wait_for(self, good: Callable[[Answer], bool] = lambda answer: True) -> Answer:
        """Return the next answer from the virtual IP that satisfies `good`.

        Each address is polled separately. The server must also have answered on its node's own address, or
        a test could stop it before `assert_answered` has a record of it there.
        """

        def wanted(answer: Answer) -> bool:
            is_match = answer.address == VIRTUAL and good(answer)
            return is_match and any(direct.pid == answer.pid for direct in self._direct_answers())

        return self._observer.wait_for(wanted, TIMEOUT, lambda: f"a matching answer\n{self.logs()}")

    def answers_now(self) -> bool:
        """Return true if any node has answered in the last half second."""
        return any(one.asked > time.monotonic() - 0.5 for one in self._observer.answers())

    def logs(self) -> str:
        return "\n".join(f"--- {node}\n{node.log.text(0)[-3000:]}" for node in self.nodes.values())

    def assert_answered(self, *nodes: str) -> None:
        """Assert that exactly these nodes answered, in this order and never two at once."""
        # Each address is polled separately, so a node's own address may lag behind.
        wait_until(lambda: active_nodes(self._direct_answers())[-1:] == [nodes[-1]], TIMEOUT, self.logs)
        answers = self._observer.answers()
        assert active_nodes([one for one in answers if one.address == VIRTUAL]) == [*nodes], self.logs()
        assert active_nodes(self._direct_answers()) == [*nodes], self.logs()

    def _direct_answers(self) -> list[Answer]:
        return [one for one in self._observer.answers() if one.address != VIRTUAL]

    def outage(self) -> float:
        """Return the longest outage of the virtual IP, in seconds, not counting stalls of this machine."""
        return longest_outage(without_stalls(self._observer.answers(VIRTUAL)))

    def lose_power(self, nodeid: int) -> None:
        """Unplug the node from both networks and kill all its processes."""
        self.cluster.network.unplug(nodeid, 1)
        lose_power(self.cluster, self.nodes[nodeid])


def guard_of(executive: int) -> int:
    children = Path(f"/proc/{executive}/task/{executive}/children").read_text().split()
    (guard,) = (pid for pid in children if Path(f"/proc/{pid}/comm").read_text() == "aisexec-guard\n")
    return int(guard)
