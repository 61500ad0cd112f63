"""The client of tests.bench.hot_standby. It imports only libais, because each release runs it with its own.

Each input line names a method of `Client` and its numbers. The output line is the method's result.
"""

import os
import random
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor

from libais import ckpt

NAME = "sessions"
RETRY = 60.0
SIZE = 100
FILLERS = 16
"""The threads that create the sessions."""
ATTRIBUTES = ckpt.Attributes(
    max_sections=200_000, max_section_size=SIZE, max_section_id_size=32, retention_duration=None
)


def key_of(number):
    return f"{number:032x}"


def connect():
    return ckpt.Handle(retry_for=RETRY)


def timed(call, *arguments):
    began = time.perf_counter()
    call(*arguments)
    return time.perf_counter() - began


class Client:
    def __init__(self):
        self._count = 0
        self._mappings = []
        self.is_following = False
        self._follower = None

    def fill(self, count):
        """Create the sessions before the checkpoint is durable, which saves a disk write for each."""

        def create_share(first):
            with connect() as handle, handle.mapping(NAME, ATTRIBUTES) as mapping:
                mapping.update((key_of(number), os.urandom(SIZE)) for number in range(first, count, FILLERS))

        with ThreadPoolExecutor(FILLERS) as pool:
            list(pool.map(create_share, range(FILLERS)))
        self._count = count
        self._mapping(0)[key_of(0)] = bytes(SIZE)  # returns when the checkpoint is on the disks
        return count

    def _mapping(self, index):
        while len(self._mappings) <= index:
            self._mappings.append(connect().mapping(NAME, ATTRIBUTES, durable=True))
        return self._mappings[index]

    def load(self):
        """Return the sessions per second that `snapshot` reads."""
        copy, mapping = {}, self._mapping(0)
        seconds = timed(lambda: copy.update(mapping.snapshot()))
        assert len(copy) == self._count
        return self._count / seconds

    def create(self, count):
        """Return the sessions per second that `update` creates."""
        new = {key_of(self._count + number): os.urandom(SIZE) for number in range(count)}
        seconds = timed(self._mapping(0).update, new)
        self._count += count
        assert len(self._mapping(0)) == self._count
        return count / seconds

    def write(self, writers, milliseconds):
        """Return the writes per second of some threads, which each overwrite one session at a time."""
        mappings = [self._mapping(index) for index in range(writers)]
        began = time.perf_counter()

        def overwrite(mapping):
            count = 0
            while time.perf_counter() < began + milliseconds / 1000:
                mapping[key_of(random.randrange(self._count))] = os.urandom(SIZE)
                count += 1
            return count

        with ThreadPoolExecutor(writers) as pool:
            return sum(pool.map(overwrite, mappings)) / (time.perf_counter() - began)

    def follow(self):
        """Read each changed session until `unfollow`. The first load is left out: `load` measures it."""
        has_begun = threading.Event()

        def run():
            copy, count = {}, 0
            with connect() as handle, handle.mapping(NAME, ATTRIBUTES, durable=True) as mapping:
                assert mapping.changes(0).reset
                has_begun.set()
                while self.is_following:
                    changes = mapping.changes(0.1)
                    copy.update(mapping.snapshot(None if changes.reset else changes.changed))
                    count += len(changes.changed)
            return count

        self.is_following = True
        self._follower = ThreadPoolExecutor(1).submit(run)
        assert has_begun.wait(RETRY), self._follower.exception(0)
        return 0

    def unfollow(self):
        """Return the number of changes that the follower has read."""
        self.is_following = False
        return self._follower.result()


if __name__ == "__main__":
    client = Client()
    try:
        for line in sys.stdin:
            method, *numbers = line.split()
            print(getattr(client, method)(*map(int, numbers)), flush=True)
    finally:
        client.is_following = False  # the follower's thread would keep the process alive
