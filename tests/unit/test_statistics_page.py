"""docs/reference/statistics.md lists exactly the statistics keys that the daemon has."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Iterator
from dataclasses import fields
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import pytest

from aisexec.loop.driver import Driver
from aisexec.net.knet.settings import KnetSettings, LinkSettings
from aisexec.net.transports import create_transport
from aisexec.node.executive import Executive, ExecutiveOptions
from aisexec.services.corosync.cmap.stats_map import CONNECTION_KEYS
from aisexec_ipc._histogram import Histogram
from tests.harness.simulated import FAST

PAGE = Path(__file__).parents[2] / "docs" / "reference" / "statistics.md"

MEANS = ("mtt_rx_token", "avg_token_workload", "avg_backlog_calc")
"""Keys that exist only after the second token has arrived."""


def families(prefix: str, stats: Any) -> Iterator[tuple[str, int]]:
    """Replace aisexec.diagnostics.counters.flatten, yielding placeholders for the dynamic parts of keys."""
    for field in fields(stats):
        value = getattr(stats, field.name)
        if isinstance(value, Counter):
            yield f"{prefix}.{field.name}.KIND", 0
        elif isinstance(value, Histogram):
            yield f"{prefix}.{field.name}_below_N", 0
            yield f"{prefix}.{field.name}_sum", 0
        elif isinstance(value, int):
            yield f"{prefix}.{field.name}", 0
        elif isinstance(value, tuple):
            yield f"{prefix}.{field.name}.A_B", 0


def spelled_out(key: str) -> Iterator[str]:
    """Expand braces as a shell does: {tx,rx}_bytes gives two keys."""
    braces = re.search(r"{(.*?)}", key)
    if braces is None:
        yield key
        return
    for word in braces[1].split(","):
        yield from spelled_out(key[: braces.start()] + word + key[braces.end() :])


def test_table_lists_exactly_the_existing_keys(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("aisexec.loop.driver.flatten", families)
    settings = KnetSettings(1, (LinkSettings(0, {1: "192.0.2.1", 2: "192.0.2.2"}, 5405),))
    transport: Any = create_transport(settings, lambda priority, text: None)
    options = ExecutiveOptions(votequorum=True)
    driver = Driver(
        lambda buffers: Executive(FAST, 1, 0, options, buffers, links=transport.links),
        transport,
        Mock(),
        lambda subsystem, priority, text: None,
    )
    counted = {re.sub(r"node\d\.link\d", "nodeN.linkL", key) for key, _ in driver.counters()}
    counted |= {f"stats.srp.{name}" for name in MEANS}
    counted |= {f"stats.ipcs.service0.PID.ID.{name}" for name in CONNECTION_KEYS}
    counted |= {"stats.schedmiss.0.timestamp", "stats.schedmiss.0.delay"}
    table = PAGE.read_text().partition("\n## All keys\n")[2].partition("\n<!-- statistics: end")[0]
    cells = re.findall(r"^\| (`[^|]*) \|", table, re.M)
    listed = [key for cell in cells for short in re.findall("`(.*?)`", cell) for key in spelled_out(short)]
    assert sorted(listed) == sorted(counted)
