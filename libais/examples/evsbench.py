"""Measure the EVS multicast rate for several message sizes: python3 evsbench.py [SECONDS]"""

import sys
import time

from libais import evs

SIZES = (1, 1000, 5000, 20_000, 200_000, 1_000_000)
AHEAD = 16
"""The number of messages sent before any is dispatched."""


def rate(handle: evs.Handle, data: bytes, seconds: float) -> float:
    """Return the number of messages sent and received back per second."""
    start = time.perf_counter()
    count = 0
    while (took := time.perf_counter() - start) < seconds:
        for _ in range(AHEAD):
            handle.mcast_joined(data)
        for _ in range(AHEAD):
            handle.dispatch(evs.Dispatch.ONE)
        count += AHEAD
    return count / took


def main() -> None:
    seconds = float(sys.argv[1]) if len(sys.argv) > 1 else 2.0
    with evs.Handle(retry_for=60) as handle:
        handle.join("evsbench.py")
        print(f"{'bytes':>8} {'messages/s':>10} {'MB/s':>8}")
        for size in SIZES:
            messages = rate(handle, bytes(size), seconds)
            print(f"{size:8} {messages:10.0f} {messages * size / 1e6:8.2f}", flush=True)


if __name__ == "__main__":
    main()
