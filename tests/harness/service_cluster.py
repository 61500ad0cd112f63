"""Three real nodes with the same amf.conf."""

from __future__ import annotations

from pathlib import Path

from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings


class ServiceCluster:
    """A subclass adds what its tests observe on the nodes. `cluster` is not started yet."""

    def __init__(self, directory: Path, services: str) -> None:
        self.cluster = Cluster("aaa", directory, Settings(totem={"token": 1000, "token_coefficient": 0}))
        for node in self.cluster.nodes.values():
            (node.directory / "amf.conf").write_text(services)

    def logs(self) -> str:
        return "\n".join(f"--- {node}\n{node.log.text(0)[-3000:]}" for node in self.cluster.nodes.values())
