"""Repeats calls of libais or redis-py on command.

    python client.py libais|REDIS_ADDRESS

A run begins with the line `OPERATION SIZE WARMUP SECONDS`, which the client answers after the warm-up. It
answers the next line with the count of calls and their seconds, and a third line when it has cleaned up.
A server gets only its name. It answers when it is ready, and again after an empty message has stopped it.

It imports nothing of the tests, so that the previous release's Python can run it.
"""

import contextlib
import itertools
import os
import sys
import time

TIMEOUT = 30
BATCH = 100
"""The most messages that a reader fetches at once, and the length of a pipeline in Redis's stream."""
AHEAD = 16
"""The unread messages of a stream with its reader."""
CALLS_AT_ONCE = {"stream": BATCH, "read_stream": AHEAD}
NEW_NAMES = map(f"{os.getpid()}/{{}}".format, itertools.count())


class OfLibais:
    """Each operation takes the value, and returns the function that is repeated."""

    def __init__(self, stack):
        import libais
        from libais import msg

        self._stack = stack
        self._cluster = stack.enter_context(libais.connect(timeout=TIMEOUT))
        self._messages = stack.enter_context(msg.Handle())

    def put(self, value):
        return lambda: self._cluster.kv.put("key", value)

    def write(self, value, durable=True):
        settings = self._cluster.settings(f"settings-{durable}", durable=durable)
        return lambda: settings.__setitem__("key", value)

    def volatile_write(self, value):
        return self.write(value, durable=False)

    def job(self, value, durable=False):
        queue = self._cluster.queue(f"jobs-{durable}", durable=durable)

        def put_get_and_ack():
            queue.put(value)
            queue.get(TIMEOUT).ack()

        return put_get_and_ack

    def durable_job(self, value):
        return self.job(value, durable=True)

    def lock(self, _):
        from libais import limits

        def lock_and_release():
            with self._cluster.lock(next(NEW_NAMES), timeout=TIMEOUT):
                pass

        for _ in range(limits.IDLE_LOCK_NAMES_MAX):  # the library closes no name before it has this many
            lock_and_release()
        return lock_and_release

    def send(self, value):
        self._stack.callback(self._messages.send, "read", b"")
        return lambda: self._messages.send("read", value)

    def read(self):
        queue = self._messages.open("read", create=True, empty=True)
        return lambda: queue.get_many(BATCH, TIMEOUT)[-1].data

    def ask(self, value):
        self._stack.callback(self._messages.ask, "reply", b"", TIMEOUT)
        return lambda: self._messages.ask("reply", value, TIMEOUT)

    def reply(self):
        queue = self._messages.open("reply", create=True, empty=True)

        def echo():
            message = queue.get(TIMEOUT)
            message.reply(message.data)
            return message.data

        return echo


class OfRedis:
    """The counterparts of OfLibais. A job is an entry of a stream, as in tests.bench.jobs."""

    def __init__(self, stack, address):
        import redis

        assert redis.utils.HIREDIS_AVAILABLE, "install the Python module hiredis"
        self._stack = stack
        self._client = stack.enter_context(redis.Redis(address, protocol=2))
        self._pipeline = self._client.pipeline(transaction=False)

    def _replicated(self, pipeline):
        """Send the commands together with the wait for a replica, so that the wait costs no further call."""
        *results, replicas = pipeline.wait(1, 1000 * TIMEOUT).execute()
        assert replicas
        return results

    def put(self, value):
        return lambda: self._replicated(self._pipeline.set("key", value))

    def write(self, value):
        return lambda: self._replicated(self._pipeline.hset("settings", "key", value))

    volatile_write = write

    def job(self, value, durable=False):
        self._client.xgroup_create("jobs", "workers", mkstream=True)
        self._stack.callback(self._client.delete, "jobs")

        def put_get_and_ack():
            self._replicated(self._pipeline.xadd("jobs", {"data": value}))
            [(_, [(job, _)])] = self._client.xreadgroup("workers", "worker", {"jobs": ">"}, 1)
            ack = self._pipeline.xack("jobs", "workers", job).xdel("jobs", job)
            return self._replicated(ack) if durable else ack.execute()

        return put_get_and_ack

    def durable_job(self, value):
        return self.job(value, durable=True)

    def lock(self, _):
        from redis.lock import Lock

        release = self._client.register_script(Lock.LUA_RELEASE_SCRIPT)

        def lock_and_release():
            name = next(NEW_NAMES)
            assert self._replicated(self._pipeline.set(name, "token", nx=True, ex=TIMEOUT)) == [True]
            assert release([name], ["token"])

        return lock_and_release

    def send(self, value):
        self._stack.callback(self._client.rpush, "read", b"")
        return lambda: self._replicated(self._pipeline.rpush("read", value))

    def read(self):
        return lambda: self._client.blmpop(TIMEOUT, 1, "read", direction="LEFT", count=BATCH)[1][-1]

    def ask(self, value):
        def request(data):
            self._replicated(self._pipeline.rpush("requests", data))
            assert self._client.blpop("replies", TIMEOUT)

        self._stack.callback(request, b"")
        return lambda: request(value)

    def reply(self):
        def echo():
            _, data = self._client.blpop("requests", TIMEOUT)
            self._replicated(self._pipeline.rpush("replies", data))
            return data

        return echo

    def _push(self, value, count):
        for _ in range(count):
            self._pipeline.rpush("stream", value)
        return self._pipeline

    def stream(self, value):
        return lambda: self._replicated(self._push(value, BATCH).delete("stream"))

    def read_stream(self, value):
        def push_and_pop():
            self._replicated(self._push(value, AHEAD))
            assert len(self._client.lpop("stream", AHEAD)) == AHEAD

        return push_and_pop


def repeat(call, seconds):
    """Return the count of calls, and the seconds that they have taken."""
    count, began = 0, time.monotonic()
    while not count or time.monotonic() < began + seconds:
        call()
        count += 1
    return count, time.monotonic() - began


def run(library, operation, size, warmup, seconds):
    call = getattr(library, operation)(b"v" * int(size))
    repeat(call, float(warmup))
    input("ready\n")
    count, elapsed = repeat(call, float(seconds))
    input(f"{count * CALLS_AT_ONCE.get(operation, 1)} {elapsed}\n")


def serve(library, name):
    take = getattr(library, name)()
    print("ready", flush=True)
    while take():
        pass


if __name__ == "__main__":
    for words in map(str.split, sys.stdin):
        with contextlib.ExitStack() as opened:
            chosen = OfLibais(opened) if sys.argv[1] == "libais" else OfRedis(opened, sys.argv[1])
            (run if len(words) > 1 else serve)(chosen, *words)
        print("done", flush=True)
