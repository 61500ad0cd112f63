"""Creates very many cmap keys or zero-copy buffers through corosync's libraries.

The arguments are `keys NUMBER` or `buffers NUMBER SIZE`. It prints the call that failed and its result, or
`all` and the microseconds per call in the first and last tenth of the run.
"""

from __future__ import annotations

import ctypes
import itertools
import statistics
import sys
import time
from collections.abc import Callable

CS_OK = 1
CPG_TYPE_AGREED = 2
SLICES = 10


def keys() -> Callable[[int], int]:
    """Return a function that sets a new key on each call."""
    library, handle = ctypes.CDLL("libcmap.so.4"), ctypes.c_uint64()
    assert library.cmap_initialize(ctypes.byref(handle)) == CS_OK
    return lambda number: library.cmap_set_uint32(handle, b"app.session.%d.state" % (number * 7919), number)


def buffers(size: int) -> Callable[[int], int]:
    """Return a function that allocates a new buffer and multicasts from it on each call."""
    library, handle = ctypes.CDLL("libcpg.so.4"), ctypes.c_uint64()
    assert library.cpg_initialize(ctypes.byref(handle), None) == CS_OK
    name = (ctypes.c_uint32 * 33)(6, *[0x61616161] * 2)
    assert library.cpg_join(handle, ctypes.byref(name)) == CS_OK

    def allocate(_: int) -> int:
        buffer = ctypes.c_void_p()
        result = library.cpg_zcb_alloc(handle, ctypes.c_size_t(size), ctypes.byref(buffer))
        if result == CS_OK:
            ctypes.memset(buffer, 1, 100)
            while True:
                result = library.cpg_zcb_mcast_joined(handle, CPG_TYPE_AGREED, buffer, ctypes.c_size_t(100))
                if result != 6:  # CS_ERR_TRY_AGAIN
                    break
                time.sleep(0.001)
        return int(result)

    return allocate


def per_call(times: list[float]) -> int:
    """Return the microseconds per call in the median slice of the run, which a stall does not change."""
    calls = (len(times) - 1) // SLICES
    slices = [after - before for before, after in itertools.pairwise(times[::calls])]
    return round(statistics.median(slices) / calls * 1e6)


def main() -> None:
    kind, number = sys.argv[1], int(sys.argv[2])
    call = keys() if kind == "keys" else buffers(int(sys.argv[3]))
    times = [time.perf_counter()]
    for index in range(number):
        if (result := call(index)) != CS_OK:
            print(f"{kind} {index}: {result}")
            return
        times.append(time.perf_counter())
    tenth = number // 10
    print("all", per_call(times[: tenth + 1]), per_call(times[-1 - tenth :]))


if __name__ == "__main__":
    main()
