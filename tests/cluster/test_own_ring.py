"""Runs the failure scenarios on rings of three aisexec nodes."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness import scenarios
from tests.harness.rings import Rings
from tests.harness.scenarios import Scenario

RINGS = [("aaa", "udpu", ("total_order", "cut_and_heal-first")), ("aaa", "udp", scenarios.FRAMES)]
"""Other tests cover nodes that are killed."""


@pytest.mark.parametrize(("mix", "transport", "scenario"), scenarios.on(RINGS, "cut_and_heal-first"))
def test_ring_survives_scenario(
    mix: str, transport: str, scenario: Scenario, rings: Rings, tmp_path: Path
) -> None:
    need(mix)
    scenarios.check(scenario, rings.get(mix, transport), tmp_path)
