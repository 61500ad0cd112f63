"""Measure the event publish and delivery rate for several sizes: python3 evtbench.py [SECONDS]"""

import sys
import time

from libais import evt

SIZES = (1, 1000, 10_000, 50_000)
AHEAD = 64
"""The number of events published before any is dispatched."""


def rate(handle: evt.Handle, channel: evt.Channel, data: bytes, seconds: float) -> float:
    """Return the number of events published and received back per second."""
    start = time.perf_counter()
    count = 0
    while (took := time.perf_counter() - start) < seconds:
        for _ in range(AHEAD):
            channel.publish(data)
        for _ in range(AHEAD):
            handle.dispatch(evt.Dispatch.ONE)
        count += AHEAD
    return count / took


def main() -> None:
    seconds = float(sys.argv[1]) if len(sys.argv) > 1 else 2.0
    with evt.Handle(retry_for=60) as handle, handle.open("evtbench.py") as channel:
        channel.subscribe()
        print(f"{'bytes':>8} {'events/s':>10} {'MB/s':>8}")
        for size in SIZES:
            events = rate(handle, channel, bytes(size), seconds)
            print(f"{size:8} {events:10.0f} {events * size / 1e6:8.2f}", flush=True)
        handle.unlink("evtbench.py")


if __name__ == "__main__":
    main()
