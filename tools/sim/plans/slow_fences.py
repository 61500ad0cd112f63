"""Gives a share of the plans with fencing a device that needs seconds.

Such a plan has a line like `fence seconds=12 reboot=1 delay=14`. Its device acts although its agent was
killed, and refuses an `on` until then. The run's deadlines grow by the device's time.
"""

from __future__ import annotations

from dataclasses import replace
from random import Random
from typing import Final

from aisexec.config.types.failover_time import FENCE_DELAY_MS
from aisexec_tools.sim.cluster.fence_hardware import FenceHardware
from aisexec_tools.sim.plans.plan import Plan
from aisexec_tools.sim.services.amf import fenced

PROFILES: Final = ("amf", "lck", "world", "operator", "edits")

FIRST_SEED: Final = 100
"""Lower seeds keep the ideal device, because many tests rely on their timing."""

SHARE: Final = 0.5

SECONDS_MAX: Final = 30.0

RACE_MARGIN: Final = 2.0
"""The seconds by which `fence_delay` exceeds the device's time. The manual demands that it is longer."""


def draw_hardware(draw: Random, *, has_race: bool) -> FenceHardware:
    """Draw a device that needs 1 to 30 seconds. Short times are more likely, because leases end in them."""
    seconds = round(SECONDS_MAX ** draw.random(), 1)
    delay = round(seconds + RACE_MARGIN, 1)
    return FenceHardware(
        seconds,
        graceful=float(draw.random() < 0.5),
        reboot=float(draw.random() < 0.5),
        delay=delay if has_race and delay > FENCE_DELAY_MS / 1000 else 0.0,
    )


def with_ideal_fence(plan: Plan) -> Plan:
    return replace(plan, fence=FenceHardware())


def with_drawn_fence(plan: Plan, profile: str) -> Plan:
    """Return the plan with a device that is drawn from a random source of its own."""
    draw = Random(f"fence device {plan.seed}")
    has_fence = plan.setup.fence if plan.setup else fenced.keys(plan.seed)
    if not has_fence or profile not in PROFILES or plan.seed < FIRST_SEED or draw.random() >= SHARE:
        return with_ideal_fence(plan)
    # An operator can shrink any cluster to two nodes.
    has_race = profile == "operator" or len(plan.nodes) == 2
    hardware = draw_hardware(draw, has_race=has_race)
    is_optional = plan.setup is None and not has_race and draw.random() < 0.5
    return replace(plan, fence=replace(hardware, optional=float(is_optional)))
