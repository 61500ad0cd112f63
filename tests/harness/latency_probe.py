"""A well-behaved CPG client that measures its latency:

    python -m tests.harness.latency_probe GROUP

It prints `ready`. For each input line `COUNT PAUSE_MS` it makes COUNT round trips and prints `MCAST median
p99 worst QUERY median p99 worst` in microseconds. MCAST is the time from a multicast to its local delivery,
and QUERY from a query to its response. It exits when its input is closed.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence

from libais import cpg

TIMEOUT = 60.0
"""The timeout of one round trip, in seconds."""
SIZE = 64


def summary(seconds: Sequence[float]) -> str:
    """Format the median, 99th percentile and maximum in microseconds."""
    ordered = sorted(seconds)
    chosen = (ordered[len(ordered) // 2], ordered[len(ordered) * 99 // 100], ordered[-1])
    return " ".join(f"{value * 1e6:.0f}" for value in chosen)


def round_trip(handle: cpg.Handle, number: int) -> None:
    """Multicast a message and wait for its local delivery."""
    message = str(number).encode().ljust(SIZE)
    handle.mcast_joined(message)
    for event in handle.events(TIMEOUT):
        if isinstance(event, cpg.Deliver) and event.message == message:
            return
    sys.exit(f"message {number} was not delivered within {TIMEOUT:g} s")


def main() -> None:
    with cpg.Handle(retry_for=TIMEOUT) as handle:
        handle.join(sys.argv[1])
        round_trip(handle, -1)
        print("ready", flush=True)
        for line in sys.stdin:
            count, pause = map(float, line.split())
            mcast: list[float] = []
            query: list[float] = []
            for number in range(int(count)):
                started = time.perf_counter()
                round_trip(handle, number)
                between = time.perf_counter()
                handle.local_get()
                ended = time.perf_counter()
                mcast.append(between - started)
                query.append(ended - between)
                time.sleep(pause / 1000)
            print("MCAST", summary(mcast), "QUERY", summary(query), flush=True)


if __name__ == "__main__":
    main()
