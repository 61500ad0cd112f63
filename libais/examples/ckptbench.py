"""Measure checkpoint write and read rates for several data sizes: python3 ckptbench.py [SECONDS]"""

import functools
import sys
import time
from collections.abc import Callable

from libais import ckpt

SIZES = (1, 1000, 5000, 20_000, 50_000, 100_000, 200_000)


def rate(call: Callable[[], object], seconds: float) -> float:
    """Run `call` repeatedly for `seconds` and return the number of calls per second."""
    start = time.perf_counter()
    calls = 0
    while (took := time.perf_counter() - start) < seconds:
        call()
        calls += 1
    return calls / took


def main() -> None:
    seconds = float(sys.argv[1]) if len(sys.argv) > 1 else 2.0
    attributes = ckpt.Attributes(max_section_size=max(SIZES))
    with ckpt.Handle(retry_for=60) as handle, handle.open("ckptbench.py", attributes) as checkpoint:
        print(f"{'bytes':>8} {'writes/s':>10} {'MB/s':>8} {'reads/s':>10} {'MB/s':>8}")
        for size in SIZES:
            data = bytes(size)
            writes = rate(functools.partial(checkpoint.section_overwrite, "", data), seconds)
            reads = rate(checkpoint.read, seconds)
            print(
                f"{size:8} {writes:10.0f} {writes * size / 1e6:8.2f} {reads:10.0f} {reads * size / 1e6:8.2f}",
                flush=True,
            )


if __name__ == "__main__":
    main()
