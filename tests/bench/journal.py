"""Compares the journal with sqlite3, writing the same records to the same disk.

    python -m tests.bench.journal [--seconds S] [--directory DIRECTORY]

Each client changes 200 bytes and waits for the sync. The change is a whole value or part of a 64 KiB value,
like a write to a checkpoint section. Both stores batch the changes that arrive while the disk is busy: into
the journal's next commit, or into sqlite3's next transaction (WAL, synchronous=FULL, in a thread). Both run
beside a gevent loop, as in the daemon. The loop's delay shows how long a token would be held up.
"""

from __future__ import annotations

import argparse
import os
import queue
import sqlite3
import statistics
import sys
import tempfile
import threading
import time
from pathlib import Path
from typing import NamedTuple

import gevent

from aisexec.host.journal_writer import JournalWriter
from aisexec.journal.journal import Journal
from aisexec.turn._environment import Environment

CHANGE = 200
KEYS = {CHANGE: 1000, 65536: 50}
"""The number of keys for each value size."""

CLIENTS = (1, 16)
TICK = 0.001
WARM_UP = 0.5


class Row(NamedTuple):
    """The results of one run."""

    rate: float
    latency: float
    cpu: float
    """CPU seconds per write."""
    delay: float
    """The 99.9th percentile of the loop's delay."""


class JournalStore:
    name = "journal"

    def __init__(self, directory, size):
        self.writer = JournalWriter(str(directory))
        self.values = {key: bytearray(size) for key in range(KEYS[size])}
        self.journal = Journal(lambda key: self.values[int(key)])
        self.writer.connect(gevent.get_hub().loop, Environment(), self.done)
        self.waiting = []
        for key, value in self.values.items():
            self.journal.put(b"%d" % key, value)

    def change(self, key, offset, data, then):
        value = self.values[key]
        value[offset : offset + len(data)] = data
        if len(data) == len(value):
            self.journal.put(b"%d" % key, data)
        else:
            self.journal.patch(b"%d" % key, offset, data)
        self.waiting.append((self.journal.lsn, then))

    def pump(self):
        if step := self.journal.take():
            self.writer.start(step)

    def done(self, error):
        assert error is None, error
        self.journal.done(None)
        self.pump()
        waiting, self.waiting = self.waiting, []
        for mark, then in waiting:
            if mark <= self.journal.synced:
                then()
            else:
                self.waiting.append((mark, then))
        self.pump()

    def close(self):
        self.writer.close()


class Sqlite:
    name = "sqlite3"

    def __init__(self, directory, size):
        self.path, self.size = directory / "state.db", size
        self.batch = []
        self.busy = False
        self.work = queue.SimpleQueue()
        self.event = os.eventfd(0, os.EFD_NONBLOCK)
        self.watcher = gevent.get_hub().loop.io(self.event, 1)
        self.watcher.start(self.done)
        self.thread = threading.Thread(target=self.run, daemon=True)
        self.thread.start()

    def run(self):
        database = sqlite3.connect(self.path, isolation_level=None)
        database.execute("PRAGMA journal_mode=WAL")
        database.execute("PRAGMA synchronous=FULL")
        database.execute("CREATE TABLE state (key INTEGER PRIMARY KEY, value BLOB)")
        values = ((key, bytes(self.size)) for key in range(KEYS[self.size]))
        database.execute("BEGIN")
        database.executemany("INSERT INTO state VALUES (?, ?)", values)
        database.execute("COMMIT")
        while (batch := self.work.get()) is not None:
            database.execute("BEGIN")
            if self.size == CHANGE:
                changes = [(data, key) for key, _, data, _ in batch]
                database.executemany("UPDATE state SET value = ? WHERE key = ?", changes)
            else:
                for key, offset, data, _ in batch:
                    with database.blobopen("state", "value", key) as blob:
                        blob[offset : offset + len(data)] = data
            database.execute("COMMIT")
            os.eventfd_write(self.event, 1)
        database.close()

    def change(self, *change):
        self.batch.append(change)

    def pump(self):
        if self.batch and not self.busy:
            self.in_flight, self.batch, self.busy = self.batch, [], True
            self.work.put(self.in_flight)

    def done(self):
        os.eventfd_read(self.event)
        self.busy = False
        for *_, then in self.in_flight:
            then()
        self.pump()

    def close(self):
        self.work.put(None)
        self.thread.join()
        self.watcher.stop()
        os.close(self.event)


class Clients:
    """Clients that each make their next change as soon as the previous one is on disk."""

    def __init__(self, store, size, count):
        self.store, self.size = store, size
        self.latencies = []
        self.measures = self.stopped = False
        for number in range(count):
            self.change(number, count)
        store.pump()

    def change(self, number, step):
        began = time.perf_counter()

        def then():
            if self.measures:
                self.latencies.append(time.perf_counter() - began)
            if not self.stopped:
                self.change(number + step, step)

        offset = number * CHANGE % (self.size - CHANGE + 1)
        self.store.change(number % KEYS[self.size], offset, os.urandom(CHANGE), then)


def measure(kind, directory, size, count, seconds):
    """Run one store for the given time after a warm-up, and return a Row."""
    store = kind(directory, size)
    clients = Clients(store, size, count)
    gevent.sleep(WARM_UP)
    clients.measures = True
    cpu = time.process_time()
    delays = []
    end = time.perf_counter() + seconds
    while (now := time.perf_counter()) < end:
        gevent.sleep(TICK)
        delays.append(time.perf_counter() - now - TICK)
    cpu = time.process_time() - cpu
    clients.measures, clients.stopped = False, True
    gevent.sleep(WARM_UP)
    store.close()
    changes = len(clients.latencies)
    delay = statistics.quantiles(delays, n=1000)[-1]
    return Row(changes / seconds, statistics.median(clients.latencies), cpu / changes, delay)


def main(argv=None):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--seconds", type=float, default=3.0)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--directory", type=Path, help="a directory on the disk to measure")
    arguments = parser.parse_args(argv)
    print("value  clients  store    changes/s  median ms  CPU us  loop's delay ms")
    for size in KEYS:
        for count in CLIENTS:
            found = {JournalStore: [], Sqlite: []}
            for _ in range(arguments.rounds):
                for kind, rows in found.items():
                    with tempfile.TemporaryDirectory(dir=arguments.directory) as directory:
                        rows.append(measure(kind, Path(directory), size, count, arguments.seconds))
            for kind, rows in found.items():
                row = Row(*(statistics.median(column) for column in zip(*rows, strict=True)))
                print(
                    f"{size:5}  {count:7}  {kind.name:7}  {row.rate:9.0f}  {row.latency * 1e3:9.2f}"
                    f"  {row.cpu * 1e6:6.0f}  {row.delay * 1e3:15.2f}",
                    flush=True,
                )
    return 0


if __name__ == "__main__":
    sys.exit(main())
