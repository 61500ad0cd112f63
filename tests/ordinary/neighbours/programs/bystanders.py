"""Light programs that make single calls. Each returns the seconds of its calls, and what it has lost."""

import contextlib
import itertools
import random
import time
from concurrent.futures import ThreadPoolExecutor

import window

import libais
from libais import cpg

PAUSE = 0.1
"""The mean seconds between two calls. The ring becomes idle in between, unless the row keeps it busy."""

TIMEOUT = 5.0
"""A call that times out counts with this duration."""


def _timed(call, pause=PAUSE):
    """Call with a new number each time. The first call opens what it needs, and is not measured."""
    with contextlib.suppress(TimeoutError):
        call(0)
    window.end()
    seconds = []
    for number in itertools.count(1):
        time.sleep(random.uniform(0, 2 * pause))
        if seconds and not window.is_open():
            return seconds
        began = time.monotonic()
        with contextlib.suppress(TimeoutError):
            call(number)
        seconds.append(time.monotonic() - began)


def _round_trips(send, take):
    """Time each item from its sending until it is back. `take` returns a number, or None for other news."""
    missing = set()

    def call(number):
        send(b"%d" % number)
        missing.add(number)
        while number in missing:
            missing.discard(take())

    seconds = _timed(call)
    with contextlib.suppress(TimeoutError):
        while missing:
            missing.discard(take())
    return {"seconds": seconds, "lost": len(missing)}


def multicast():
    with libais.connect(timeout=TIMEOUT) as cluster, cluster.group(window.own_name()) as group:

        def take():
            event = group.get(TIMEOUT)
            return int(event.message) if isinstance(event, cpg.Deliver) else None

        return _round_trips(group.send, take)


def put():
    with libais.connect(timeout=TIMEOUT) as cluster:
        prefix = f"{window.own_name()}/"
        written = set()

        def call(number):
            key = f"{prefix}{number}".encode()
            cluster.kv.put(key, "value")
            written.add(key)

        seconds = _timed(call)
        stored = {entry.key for entry in cluster.kv.list(prefix, timeout=6 * TIMEOUT).entries}
        return {"seconds": seconds, "lost": len(written - stored)}


def lock():
    """Each lock has a new name, because a node grants the same name again without the ring."""
    with libais.connect(timeout=TIMEOUT) as cluster:

        def call(number):
            with cluster.lock(f"{window.own_name()}/{number}", timeout=TIMEOUT):
                pass

        return {"seconds": _timed(call)}


def job():
    with libais.connect(timeout=TIMEOUT) as cluster:
        queue = cluster.queue(window.own_name())

        def take():
            taken = queue.get(TIMEOUT)
            taken.ack()
            return int(taken.data)

        return _round_trips(queue.put, take)


def publisher(pause=PAUSE):
    """Publish on the row's channel, with a pattern that only this program's own subscriber receives."""
    pattern = window.process()
    stream = f"{pattern}.sent"
    with (
        libais.connect(timeout=TIMEOUT) as cluster,
        libais.connect() as other,
        ThreadPoolExecutor() as threads,
    ):
        channel = cluster.events(window.shared_name(), subscribe=False)
        events = other.events(window.shared_name(), pattern)
        published = []

        def call(_):
            published.append(channel.publish(b"page viewed", pattern))

        window.end()
        received = threads.submit(window.receive, lambda timeout: not events.get(timeout).lost, stream)
        try:
            seconds = _timed(call, pause)
        finally:
            window.report_sent(len(published), stream)
        return {"seconds": seconds, **received.result()}
