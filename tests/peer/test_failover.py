"""Checks that with default timeouts, messages resume after a node failure as soon as with corosync."""

from __future__ import annotations

import time
from pathlib import Path

import pytest

from tests.conftest import NewCluster
from tests.harness.config_file import Settings
from tests.harness.scenarios import Group, wait_traffic

pytestmark = [pytest.mark.tier("ci"), pytest.mark.alone]

TOKEN = 3.0 + 0.65
"""The default token timeout of three nodes, in seconds: 3000 ms plus a token_coefficient of 650 ms."""
CONSENSUS = 1.2 * TOKEN
TOLERANCE = 0.3
PAUSE_US = 2000


class Failover:
    """A cluster whose programs send continuously while a node is killed."""

    def __init__(self, mix: str, new_cluster: NewCluster, directory: Path) -> None:
        self.cluster = new_cluster(mix, Settings(totem={}))
        self.cluster.start()
        self.group = Group(self.cluster, directory / mix)
        # Constant traffic keeps the token moving, so that the token hold time does not affect the result.
        self.group.send_all(0, 1, 500, PAUSE_US)
        wait_traffic(self.group.programs.values())
        self.killed_at = 0.0

    def kill(self, nodeid: int) -> None:
        self.killed_at = time.monotonic()
        self.cluster[nodeid].kill()

    def stall(self, nodeid: int) -> float:
        """Return the longest time, in seconds, that a surviving node received no message."""
        self.group.node_killed(nodeid)
        self.cluster.wait_formed(self.group.programs)
        wait_traffic(self.group.programs.values())
        now = time.monotonic()
        self.group.stop_sending()
        # The node may have died during a pause between two messages.
        return max(
            program.history().longest_gap(self.killed_at, now) for program in self.group.programs.values()
        )


@pytest.mark.tier("all")
@pytest.mark.parametrize("victim", [1, 3])
def test_failover_takes_as_long_as_stock(victim: int, new_cluster: NewCluster, tmp_path: Path) -> None:
    stock, ours = (Failover(mix, new_cluster, tmp_path) for mix in ("sss", "aaa"))
    stock.kill(victim)
    ours.kill(victim)
    stock_stall, our_stall = stock.stall(victim), ours.stall(victim)
    print(f"\nfailover: stock {stock_stall:.2f} s, ours {our_stall:.2f} s")
    assert stock_stall == pytest.approx(TOKEN + CONSENSUS, abs=1.0)
    assert our_stall == pytest.approx(stock_stall, abs=TOLERANCE)
