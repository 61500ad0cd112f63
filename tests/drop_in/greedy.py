"""An application that takes all that it gets: `greedy.py leases | bytes | connections SIZE`."""

import itertools
import os
import signal
import sys
from contextlib import suppress

from aisexec_ipc import client
from aisexec_ipc.connection import IpcError
from aisexec_ipc.kv import SERVICE_NAME, Error, Failure, Grant
from libais import errors, kv

BATCH = 500


def take_leases():
    with kv.Pipeline(retry_for=30) as pipeline:
        results = []
        while Failure(Error.NO_SPACE, 0) not in results:
            sent = 0
            with suppress(errors.TryAgainError):
                while sent < BATCH:
                    pipeline.send(Grant(3600))
                    sent += 1
            results = [answer.result for answer in itertools.islice(pipeline.events(30), sent)]


def take_bytes():
    numbers = itertools.count()
    with kv.Handle() as store:
        for size in 1_000_000, 30_000, 1000, 0:
            with suppress(errors.NoSpaceError):
                for number in numbers:
                    store.put(f"greedy/{number}", bytes(size))


def take_connections(size):
    """Leave a process behind that holds the connections."""
    # A fork would close the connections, so the child makes them.
    reader, writer = os.pipe()
    if os.fork():
        os.close(writer)
        sys.exit(0 if os.read(reader, 1) else 1)
    held = []
    try:
        while True:
            held.append(client.connect(SERVICE_NAME, max_msg_size=int(size)))
    except IpcError as error:
        print(len(held), error, flush=True)
    os.closerange(0, 3)
    os.write(writer, b".")
    signal.pause()


if __name__ == "__main__":
    {"leases": take_leases, "bytes": take_bytes, "connections": take_connections}[sys.argv[1]](*sys.argv[2:])
