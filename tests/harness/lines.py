"""Gives the cables of a test network a delay, a loss of single packets, and a limited rate with a queue."""

import subprocess
from typing import NamedTuple

from tests.harness.programs import compiled

DEEP_QUEUE = 16_000_000
"""The bytes of a queue that does not overflow."""


class Counters(NamedTuple):
    passed: int
    lost: int
    overflowed: int


class Lines:
    """A context manager that replaces the bridges of a `Network` with tests/c/relay.c.

    Unlike `BadSwitch`, it treats pings and TCP like any other packet, and is fast enough for measurements.
    """

    def __init__(self, network):
        self._network = network
        self._ports = [(number, link) for number in network.hosts for link in range(len(network.subnets))]
        for number, link in self._ports:
            # The relay must see single packets, not GSO batches.
            network.hosts[number].ip("link", "set", f"eth{link}", "gso_max_segs", "1")
        words = [str(compiled("relay")), *(f"port{number}.{link}" for number, link in self._ports)]
        self._relay = subprocess.Popen(
            network.switch.enter(words), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True
        )
        self.counters()  # the relay works before the bridges stop, so a running ring sees no outage
        for port in self._ports:
            network.unplug(*port)

    def set(
        self, node, *, link=0, direction="both", delay=0.0, loss=0.0, mbit=0, queue=DEEP_QUEUE, drops=(0, 0)
    ):
        """Replace the settings of a node's cable in the direction "in", "out" or "both".

        `delay` is in seconds, one way. `drops` is a range of lengths of IP packets that never pass.
        """
        port = self._ports.index((node, link))
        for is_towards_node in {"in": (1,), "out": (0,), "both": (0, 1)}[direction]:
            self._ask(port, is_towards_node, delay, loss, mbit * 1e6 / 8, queue, *drops)

    def counters(self):
        """Return the numbers of packets so far."""
        return self._ask()

    def _ask(self, *words):
        self._relay.stdin.write(" ".join(map(str, words)) + "\n")
        self._relay.stdin.flush()
        answer = self._relay.stdout.readline()
        assert answer, "the relay has exited"
        return Counters(*map(int, answer.split()))

    def __enter__(self):
        return self

    def __exit__(self, *error):
        try:
            for port in self._ports:
                self._network.plug_in(*port)
        finally:
            self._relay.kill()
            self._relay.communicate()
