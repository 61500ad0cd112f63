"""Replays scrapes of the exporters through the shipped alerting rules, with promtool."""

from __future__ import annotations

import json
import re
import shutil
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

import pytest
from prometheus_client.parser import text_string_to_metric_families

RULES = Path(__file__).parents[2] / "etc" / "monitoring" / "aisexec.rules.yml"

Scrapes = Sequence[Mapping[str, str]]
"""For each round of scrapes, the text of /metrics by instance. That of a failed scrape is empty or absent."""


def need_promtool() -> None:
    if shutil.which("promtool") is None:
        pytest.skip("needs package: prometheus")


def fired_alerts(scrapes: Scrapes, interval: int) -> dict[str, float]:
    """Return the second at which each alert first fires. The rounds are `interval` seconds apart."""
    need_promtool()
    end = (len(scrapes) - 1) * interval
    firing = f'timestamp(ALERTS{{alertstate="firing"}})[{end + interval}s:{interval}s]'
    query = {"expr": f"min by (alertname) (min_over_time({firing}))", "eval_time": f"{end}s"}
    test = {"interval": f"{interval}s", "input_series": _series(scrapes), "promql_expr_test": [query]}
    with tempfile.NamedTemporaryFile("w", suffix=".yml") as file:
        json.dump({"rule_files": [str(RULES)], "evaluation_interval": f"{interval}s", "tests": [test]}, file)
        file.flush()
        command = ["promtool", "test", "rules", file.name]
        done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    # The query expects no samples, so promtool fails and prints those that it gets.
    output = done.stdout + done.stderr
    fired = {name: float(at) for name, at in re.findall(r'{alertname="(\w+)"} ([\d.E+]+)', output)}
    assert bool(fired) == bool(done.returncode), output
    return fired


def _series(scrapes: Scrapes) -> list[dict[str, str]]:
    """Return the series that the rules use. As in Prometheus, one that a scrape lacks is stale at once."""
    used = tuple(set(re.findall(r"aisexec_\w+", RULES.read_text())))
    series: dict[str, list[str]] = {}
    for index, texts in enumerate(scrapes):
        for instance, text in texts.items():
            lines = [line for line in text.splitlines() if line.startswith(used)]
            for family in text_string_to_metric_families("\n".join(lines)):
                for sample in family.samples:
                    labels = {**sample.labels, "instance": instance, "job": "aisexec"}
                    pairs = ",".join(f"{key}={json.dumps(value)}" for key, value in labels.items())
                    values = series.setdefault(f"{sample.name}{{{pairs}}}", ["stale"] * len(scrapes))
                    values[index] = f"{sample.value:f}"
    assert series, "no scrape has any metrics"
    return [{"series": name, "values": " ".join(values)} for name, values in series.items()]
