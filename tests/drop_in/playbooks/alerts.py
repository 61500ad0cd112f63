"""Records the exporters' metrics, and replays them through the shipped alerting rules with promtool."""

from __future__ import annotations

import json
import re
import subprocess
import time
from pathlib import Path

from tests.drop_in.debian import ROOT
from tests.drop_in.year.servers import Servers

INTERVAL = 5
"""The seconds between two scrapes."""

RULES = ROOT / "etc/monitoring/aisexec.rules.yml"
SCRAPE = ("curl", "--silent", "--fail", "--noproxy", "*", "--max-time", "10", "http://127.0.0.1:9674/metrics")
SAMPLE = re.compile(r"^(\w+)(?:\{(.*)\})? (\S+)$", re.M)


class Recording:
    def __init__(self, servers: Servers) -> None:
        self._servers = servers
        self._metrics = set(re.findall(r"aisexec_\w+", RULES.read_text()))
        self._scrapes: list[dict[str, str]] = []
        self._start = time.time()
        self._due = 0.0

    def samples_of(self, name: str) -> dict[str, str]:
        """Return the node's values by series. There are none if its exporter does not answer."""
        command = self._servers[name].host.enter(SCRAPE)
        text = subprocess.run(command, capture_output=True, text=True, check=False).stdout
        samples = {}
        for metric, labels, value in SAMPLE.findall(text):
            if metric in self._metrics:
                # The clock of promtool begins at 0.
                offset = self._start if metric.endswith("_timestamp_seconds") else 0
                series = f'{metric}{{job="aisexec",instance="{name}",{labels}}}'
                samples[series] = f"{float(value) - offset:f}"
        return samples

    def scrape(self, lasting: int = INTERVAL) -> None:
        """Record the present state as if it lasted that many seconds."""
        self._due = time.monotonic() + INTERVAL
        samples: dict[str, str] = {}
        for name in self._servers.running():
            samples |= self.samples_of(name)
        self._scrapes += [samples] * (lasting // INTERVAL)

    def scrape_if_due(self) -> None:
        if time.monotonic() >= self._due:
            self.scrape()

    def alerts(self, directory: Path) -> set[str]:
        """Return the names of the alerts that fire at any time of the recording."""
        series = [
            {"series": name, "values": " ".join(scrape.get(name, "stale") for scrape in self._scrapes)}
            for name in sorted(set().union(*self._scrapes))
        ]
        end = f"{(len(self._scrapes) - 1) * INTERVAL}s"
        query = {"expr": f'count_over_time(ALERTS{{alertstate="firing"}}[{end}])', "eval_time": end}
        test = {"interval": f"{INTERVAL}s", "input_series": series, "promql_expr_test": [query]}
        document = {"rule_files": [str(RULES)], "evaluation_interval": f"{INTERVAL}s", "tests": [test]}
        file = directory / "replay.yml"
        file.write_text(json.dumps(document))
        command = ["promtool", "test", "rules", str(file)]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        # The query expects no samples, so promtool prints those that it finds.
        names = set(re.findall(r'alertname="(\w+)"', done.stdout + done.stderr))
        assert names or done.returncode == 0, done.stdout + done.stderr
        return names
