"""Begins a share of the plans with a reboot, from which the nodes return up to two minutes apart."""

from __future__ import annotations

from collections.abc import Sequence
from random import Random
from typing import Final

from aisexec_tools.sim.plans.step import Step

FIRST_SEED: Final = 100
"""In lower seeds all nodes boot together, because many tests rely on their timing."""

SHARE: Final = 0.25

BOOT_MIN: Final = 5.0
SPREAD_MAX: Final = 120.0

SHUTDOWN_TIME: Final = 3.0
OFF_TIME: Final = 0.5
"""The seconds for which a machine is off. Its programs end only if they find it so."""

JOIN_TIME: Final = 5.0


def draw_boot_times(draw: Random, nodes: Sequence[int]) -> dict[int, float]:
    """Return the seconds that each node takes to boot."""
    return {nodeid: round(BOOT_MIN + draw.uniform(0.0, SPREAD_MAX), 1) for nodeid in nodes}


def draw_late_boots(seed: int, nodes: Sequence[int], at: float) -> tuple[list[Step], float]:
    """Return the steps of a reboot at `at`, if the seed has one, and the time by which all nodes are back."""
    draw = Random(f"late boots {seed}")
    if seed < FIRST_SEED or draw.random() >= SHARE:
        return [], at
    rebooted = draw.sample(nodes, draw.randint(len(nodes) // 2 + 1, len(nodes)))
    is_power_cut = len(rebooted) == len(nodes) and draw.random() < 0.5
    times = draw_boot_times(draw, rebooted)
    off_at = at + SHUTDOWN_TIME
    on_at = off_at + OFF_TIME
    steps = [Step(at, "leave", (str(nodeid),)) for nodeid in rebooted if not is_power_cut]
    steps += [Step(off_at, "unplug", (str(nodeid),)) for nodeid in rebooted]
    steps += [Step(on_at, "boot", (str(nodeid), str(times[nodeid]))) for nodeid in rebooted]
    return steps, on_at + max(times.values()) + JOIN_TIME
