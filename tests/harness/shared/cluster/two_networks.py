"""Two real nodes with a second network for a virtual IP, and their fixture."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from aisexec_tools.lab import Network
from tests.conftest import need
from tests.harness.cluster import Cluster, prefix
from tests.harness.config_file import Settings
from tests.harness.wait import wait_until

TIMEOUT = 30.0


class Pair:
    """Two nodes with two networks."""

    def __init__(self, directory: Path) -> None:
        settings = Settings(totem={"token": 3000, "token_coefficient": 0})
        self.network = Network(prefix(), links=2)
        self.cluster = Cluster("aa", directory, settings, self.network)
        self.nodes = self.cluster.nodes
        self.virtual = f"{self.network.subnets[1]}.100"

    def configure(self, text: str) -> None:
        for node in self.nodes.values():
            (node.directory / "amf.conf").write_text(text.replace("VIRTUAL", self.virtual))

    def wait(self, condition: Callable[[], object]) -> None:
        wait_until(
            condition, TIMEOUT, lambda: "\n".join(one.log.text(0)[-3000:] for one in self.nodes.values())
        )

    def logged(self, text: str) -> int:
        """Return how often node 2 has logged a text."""
        return self.nodes[2].log.text(0).count(text)

    def wait_for_address(self, *numbers: int) -> None:
        def holders() -> tuple[int, ...]:
            return tuple(
                n for n, node in self.nodes.items() if f" {self.virtual}/" in node.host.ip("address")
            )

        self.wait(lambda: holders() == numbers)

    def plug(self, number: int, device: str, port: str) -> None:
        """Give a node another interface on the second network."""
        switch, host = self.network.switch, self.nodes[number].host
        switch.ip("link", "add", port, "type", "veth", "peer", "name", device, "netns", host.name)
        switch.ip("link", "set", port, "master", "switch1", "up")
        host.ip("link", "set", device, "up")


@pytest.fixture
def pair(tmp_path: Path) -> Iterator[Pair]:
    need("aa")
    pair = Pair(tmp_path)
    try:
        yield pair
    finally:
        pair.cluster.close()
