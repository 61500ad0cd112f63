"""Shares running clusters between tests, because forming a ring would dominate their duration."""

from __future__ import annotations

import contextlib
from pathlib import Path

from tests.harness.cluster import Cluster
from tests.harness.config_file import KNET_TOKEN, Settings, encryption

WHOLE_TIMEOUT = 10.0
"""If the previous test's cluster does not form one ring within this many seconds, it is replaced."""


class Rings:
    """Keeps the most recently requested cluster running."""

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._serial = 0
        self._key: tuple[str, str] | None = None
        self._cluster: Cluster | None = None

    def get(self, mix: str, transport: str) -> Cluster:
        """Return a running cluster of this mix that forms one ring and has no faults."""
        if self._key != (mix, transport) or not self._whole():
            self.close()
            self._serial += 1
            directory = self._directory / f"{self._serial}-{mix}-{transport}"
            self._cluster = Cluster(mix, directory, self._settings(transport, directory))
            self._cluster.start()
            self._key = (mix, transport)
        assert self._cluster is not None
        return self._cluster

    @staticmethod
    def _settings(transport: str, directory: Path) -> Settings:
        settings = Settings(transport=transport)
        if transport == "knet":
            settings.totem |= {"token": KNET_TOKEN, **encryption(directory)}
        return settings

    def _whole(self) -> bool:
        if self._cluster is None:
            return False
        with contextlib.suppress(AssertionError, RuntimeError):
            self._cluster.heal()
            if all(node.running for node in self._cluster.nodes.values()):
                self._cluster.wait_formed(timeout=WHOLE_TIMEOUT)
                return True
        return False

    def end_programs(self) -> None:
        """Kill the client programs on all nodes."""
        if self._cluster is not None:
            for node in self._cluster.nodes.values():
                node.end_programs()

    def close(self) -> None:
        """Remove the cluster."""
        if self._cluster is not None:
            self._cluster.close()
            self._cluster = None
            self._key = None
