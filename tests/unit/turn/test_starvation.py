"""Tests that the token waits for clients that are starved of CPU, and for no others."""

import os
import subprocess
import sys

import pytest

from aisexec.loop._kernel import Kernel
from aisexec.turn.starvation import (
    CHECK_INTERVAL,
    PAUSE_MAX,
    PAUSES_OF_A_ROTATION_MAX,
    UNCHANGED_CHECKS_MAX,
    Starvation,
)
from tests.harness.wait import wait_until


@pytest.fixture(name="delays")
def fixture_delays():
    return {1: 0.0, 2: 50.0}


@pytest.fixture(name="starvation")
def fixture_starvation(delays):
    return Starvation(delays.__getitem__)


def test_starved_client_is_awaited(starvation, delays):
    assert starvation.is_due(0.0)
    starvation.look(1, 0.0)
    assert starvation.pause(3) == 0.0, "one sample is not enough"
    assert not starvation.is_due(CHECK_INTERVAL / 2)
    delays[1] += CHECK_INTERVAL / 2
    starvation.look(1, CHECK_INTERVAL)
    assert starvation.pause(3) == PAUSE_MAX
    assert starvation.pause(32) * 32 == pytest.approx(PAUSES_OF_A_ROTATION_MAX)


def test_slow_client_that_is_not_starved_is_not_awaited(starvation, delays):
    for number in range(5):
        starvation.look(1, number * CHECK_INTERVAL)
        delays[1] += CHECK_INTERVAL / 100
        assert starvation.pause(3) == 0.0


def test_samples_of_another_process_or_from_long_ago_are_ignored(starvation, delays):
    starvation.look(1, 0.0)
    starvation.look(2, CHECK_INTERVAL)
    assert starvation.pause(3) == 0.0
    delays[2] += 100.0
    starvation.look(2, 1000.0)
    assert starvation.pause(3) == 0.0


def test_unfinished_delay_does_not_clear_starvation(starvation, delays):
    """The kernel counts a delay only when it has ended."""
    for number in range(3):
        starvation.look(1, number * CHECK_INTERVAL)
    delays[1] += 2.9 * CHECK_INTERVAL
    starvation.look(1, 3 * CHECK_INTERVAL)
    assert starvation.pause(3) == PAUSE_MAX
    starvation.look(1, 4 * CHECK_INTERVAL)
    assert starvation.pause(3) == PAUSE_MAX
    assert not starvation.is_due(4.5 * CHECK_INTERVAL)
    starvation.look(1, (4 + UNCHANGED_CHECKS_MAX) * CHECK_INTERVAL)
    assert starvation.pause(3) == 0.0, "it sleeps"


def test_kernel_reports_the_scheduling_delay():
    if not os.path.exists("/proc/self/schedstat"):
        pytest.skip("needs a kernel with CONFIG_SCHED_INFO")
    processor = min(os.sched_getaffinity(0))
    competitors = [
        subprocess.Popen(
            [sys.executable, "-c", f"import os\nos.sched_setaffinity(0, [{processor}])\nwhile True: pass"]
        )
        for _ in range(2)
    ]
    try:
        wait_until(lambda: Kernel().run_delay(competitors[0].pid) > 0.05, 30, "one waits for the other")
    finally:
        for competitor in competitors:
            competitor.kill()
            competitor.wait()
    assert Kernel().run_delay(competitors[0].pid) == 0.0, "it is gone"
