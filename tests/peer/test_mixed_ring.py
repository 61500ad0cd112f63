"""Runs the failure scenarios on rings that mix aisexec and Debian's corosync."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness import scenarios
from tests.harness.rings import Rings
from tests.harness.scenarios import Scenario

MIXES = os.environ.get("AISEXEC_TEST_MIXES", "ssa aas").split()
"""The kinds of nodes 1 to 3 (s: corosync, a: aisexec). Node 1 is the ring's representative."""

UDP_MIXES = os.environ.get("AISEXEC_TEST_UDP_MIXES", MIXES[-1]).split()

KNET_MIXES = os.environ.get("AISEXEC_TEST_KNET_MIXES", MIXES[0]).split()
"""These rings are encrypted with aes256 and sha256."""

RINGS = [
    (MIXES[0], "udpu", scenarios.TO_THE_LAST),
    *((mix, "udpu", scenarios.MEMBERSHIP) for mix in MIXES[1:]),
    *((mix, "udp", scenarios.FRAMES) for mix in UDP_MIXES),
    *((mix, "knet", ("total_order",)) for mix in KNET_MIXES),
]


@pytest.mark.parametrize(("mix", "transport", "scenario"), scenarios.on(RINGS, "kill_and_restart-last"))
def test_ring_survives_scenario(
    mix: str, transport: str, scenario: Scenario, rings: Rings, tmp_path: Path
) -> None:
    need(mix)
    scenarios.check(scenario, rings.get(mix, transport), tmp_path)
