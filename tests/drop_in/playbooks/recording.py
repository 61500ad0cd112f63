"""Records the metrics of the machines' exporters, for a replay through the shipped alerting rules."""

from __future__ import annotations

import re
import subprocess
import time

from tests.drop_in.year.servers import TIMEOUT, Servers
from tests.harness.prometheus import fired_alerts
from tests.harness.wait import wait_until

INTERVAL = 10
"""The seconds between two scrapes."""

SCRAPE = ("curl", "--silent", "--fail", "--noproxy", "*", "--max-time", "10", "http://127.0.0.1:9674/metrics")
TIMESTAMP = re.compile(r"^(\w+_timestamp_seconds) (\S+)$", re.M)


class Recording:
    def __init__(self, servers: Servers) -> None:
        self._servers = servers
        self._scrapes: list[dict[str, str]] = []
        self._start = time.time()
        self._due = 0.0

    def metrics_of(self, name: str) -> str:
        """Return the node's metrics, or "" if its exporter does not answer."""
        command = self._servers[name].host.enter(SCRAPE)
        text = subprocess.run(command, capture_output=True, text=True, check=False).stdout
        # The clock of promtool begins at 0.
        return TIMESTAMP.sub(lambda match: f"{match[1]} {float(match[2]) - self._start}", text)

    def wait_until_missed(self, name: str) -> None:
        """Wait until the exporters of all running nodes report that this node is off."""
        is_off = re.compile(rf'^aisexec_node_state(?=.*name="{name}")(?=.*state="off").* 1', re.M).search
        others = self._servers.running()
        wait_until(lambda: all(is_off(self.metrics_of(one)) for one in others), TIMEOUT, f"{name} is off")

    def scrape(self, lasting: int = INTERVAL) -> None:
        """Record the present state as if it lasted that many seconds."""
        self._due = time.monotonic() + INTERVAL
        texts = {name: self.metrics_of(name) for name in self._servers.running()}
        self._scrapes += [texts] * (lasting // INTERVAL)

    def scrape_if_due(self) -> None:
        if time.monotonic() >= self._due:
            self.scrape()

    def alerts(self) -> set[str]:
        """Return the names of the alerts that fire at any time of the recording."""
        return set(fired_alerts(self._scrapes, INTERVAL))
