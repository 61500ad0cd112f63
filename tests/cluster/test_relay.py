"""The relay does to packets what the tests on bad lines ask of it."""

import re
import subprocess

import pytest

from aisexec_tools.lab import Network
from tests.harness.cluster import prefix
from tests.harness.lines import Lines

pytestmark = [pytest.mark.tier("ci"), pytest.mark.needs("namespaces")]


@pytest.fixture
def network():
    with Network(prefix()) as network:
        network.add_host(1)
        network.add_host(2)
        yield network


def round_trips(network, count, size=100):
    """Send a burst of pings, and return the milliseconds of those that were answered."""
    words = f"ping -n -W 1 -c {count} -l {count} -s {size} {network.hosts[2].address}".split()
    done = subprocess.run(network.hosts[1].enter(words), capture_output=True, text=True, check=False)
    return [float(time) for time in re.findall(r"time=([\d.]+)", done.stdout)]


def test_cable_delays_limits_and_loses(network):
    with Lines(network) as lines:
        lines.set(2, delay=0.005)
        assert min(round_trips(network, 3)) >= 10
        lines.set(2)
        lines.set(2, direction="in", mbit=0.1, queue=3000)
        assert min(round_trips(network, 50, size=1000)) >= 80
        assert lines.counters().overflowed >= 30
        lines.set(2, direction="in", loss=0.5)
        round_trips(network, 100)
        assert 20 < lines.counters().lost < 80
        lines.set(2, drops=(850, 1150))
        assert round_trips(network, 1)
        assert not round_trips(network, 1, size=1000)
    assert round_trips(network, 1, size=1000)
