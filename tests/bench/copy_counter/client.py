"""The client of tests.bench.copies. Each release runs it with its own libais, so it imports nothing else.

    client.py DAEMON_PID CLIENT_COUNTER DAEMON_COUNTER

For each input line `PATH SIZE COUNT`, it prints a JSON list with the figures of COUNT operations.
"""

import json
import mmap
import os
import sys
import time

from libais import ckpt, cpg, msg

RETRY = 60.0
LARGEST = 1_000_000


def checkpoint_read(data):
    attributes = ckpt.Attributes(max_section_size=LARGEST)
    checkpoint = ckpt.Handle(retry_for=RETRY).open(f"copies{len(data)}", attributes)
    checkpoint.section_overwrite(b"", data)
    return checkpoint.read


def multicast(data):
    handle = cpg.Handle(retry_for=RETRY)
    handle.join(f"copies{len(data)}")
    events = handle.events(RETRY)

    def operation():
        handle.mcast_joined(data)
        return next(event.message for event in events if isinstance(event, cpg.Deliver))

    return operation


def queued_message(data):
    handle, name = msg.Handle(retry_for=RETRY), f"copies{len(data)}"
    queue = handle.open(name, create=True, sizes=(8 * LARGEST,) * 4)

    def operation():
        handle.send(name, data)
        return queue.get(RETRY).data

    return operation


def counter(path):
    """Return a function that reads the sum of a counter.c."""
    with open(path, "rb") as file:
        view = memoryview(mmap.mmap(file.fileno(), 8, prot=mmap.PROT_READ)).cast("Q")
    return lambda: view[0]


def main():
    daemon_clock = (~int(sys.argv[1]) << 3) | 2  # what clock_getcpuclockid(3) returns on Linux
    meters = {
        "client_bytes": counter(sys.argv[2]),
        "daemon_bytes": counter(sys.argv[3]),
        "client_cpu": time.process_time,
        "daemon_cpu": lambda: time.clock_gettime(daemon_clock),
        "seconds": time.perf_counter,
    }
    prepared = {}
    for line in sys.stdin:
        path, size, count = line.split()
        if (path, size) not in prepared:
            data = os.urandom(int(size))
            prepared[path, size] = data, globals()[path](data)
        data, operation = prepared[path, size]
        samples = []
        for _ in range(int(count)):
            before = [meter() for meter in meters.values()]
            result = operation()
            after = [meter() for meter in meters.values()]
            assert type(result) is bytes
            assert result == data
            del result
            readings = zip(meters, before, after, strict=True)
            samples.append({name: end - start for name, start, end in readings})
        print(json.dumps(samples), flush=True)


if __name__ == "__main__":
    main()
