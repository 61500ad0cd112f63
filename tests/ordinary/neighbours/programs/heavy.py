"""Heavy but ordinary programs. Each returns how many calls it has made, or how much it has lost."""

import asyncio
import contextlib
import itertools
import subprocess
import time

import window

import libais
from libais import cmap, cpg, kv, msg
from libais.errors import TryAgainError

VALUE = bytes(100)
PATTERN = "bulk"
TIMEOUT = 30.0


def _loop(call):
    calls = 0
    for number in window.numbers():
        call(number)
        calls += 1
    return window.report_sent(calls)


# Events.


def publisher(count, per_second=None):
    """Publish up to `count` events, as fast as possible or at a steady rate."""
    with libais.connect() as cluster:
        channel = cluster.events(window.shared_name(), subscribe=False)
        window.end()
        began = time.monotonic()
        sent = 0
        while sent < count and window.is_open():
            if per_second and (early := began + sent / per_second - time.monotonic()) > 0:
                time.sleep(early)
            channel.publish(VALUE, PATTERN)
            sent += 1
    return window.report_sent(sent)


def subscriber(work=0.0, suffix="", period=0.0):
    """With a `period`, the subscriber sleeps for that many seconds whenever it has emptied its queue."""
    with libais.connect() as cluster:
        events = cluster.events(window.shared_name() + suffix, PATTERN)

        def take(timeout):
            try:
                event = events.get(0 if period and window.is_open() else timeout)
            except TimeoutError:
                time.sleep(max(min(period, window.end() - time.monotonic()), 0))
                raise
            window.work(work)
            return not event.lost

        return window.receive(take)


def relay(suffix):
    with libais.connect() as cluster:
        source = cluster.events(window.shared_name(), PATTERN)
        target = cluster.events(window.shared_name() + suffix, subscribe=False)

        def take(timeout):
            if (event := source.get(timeout)).lost:
                return 0
            target.publish(event.data, PATTERN)
            return 1

        return window.receive(take)


def stopped_subscriber(seconds_before_end):
    """Subscribe, read nothing, and exit with the whole backlog."""
    with libais.connect() as cluster, cluster.events(window.shared_name(), PATTERN):
        time.sleep(max(window.end() - seconds_before_end - time.monotonic(), 0))
    return {}


# Process groups.


def multicaster():
    """Send each message when the previous one has been delivered."""
    with libais.connect() as cluster, cluster.group(window.shared_name()) as group:

        def call(_):
            group.send(VALUE)
            while not isinstance(group.get(TIMEOUT), cpg.Deliver):
                pass

        return _loop(call)


def streaming_multicaster():
    with cpg.Handle(retry_for=TIMEOUT) as handle:
        handle.join(window.shared_name())

        def call(number):
            handle.mcast_joined(VALUE)
            if number % 100 == 0:
                handle.dispatch()

        return _loop(call)


# The store, dictionaries and cmap.


def putter():
    with libais.connect() as cluster:
        return _loop(lambda _: cluster.kv.put(window.shared_name(), VALUE))


def getter():
    with libais.connect() as cluster:
        cluster.kv.put(window.shared_name(), VALUE)
        return _loop(lambda _: cluster.kv.get(window.shared_name()))


def pipeliner(compares, in_flight_max=256):
    """Keep many puts in flight, as the gateway does. With `compares`, each is part of a transaction."""
    keys = [f"{window.shared_name()}/{number}".encode() for number in range(in_flight_max)]
    requests = [kv.Put(key, VALUE) for key in keys]
    if compares:
        conditions = [(kv.Compare(key, kv.Target.MOD, kv.Relation.NOT_EQUAL, -1),) for key in keys]
        requests = [kv.Txn(one, (put,)) for one, put in zip(conditions, requests, strict=True)]
    sent = answered = 0
    with kv.Pipeline() as pipeline:
        while window.is_open():
            with contextlib.suppress(TryAgainError):
                while sent - answered < in_flight_max:
                    pipeline.send(requests[sent % in_flight_max])
                    sent += 1
            for answer in pipeline.events(0.001):
                assert isinstance(answer.result, kv.Branch if compares else kv.Found), answer
                answered += 1
                if answered == sent:
                    break
    return window.report_sent(answered)


def updater(keys=2000):
    """Fill and clear a dictionary."""
    items = {f"key{number}": VALUE for number in range(keys)}
    with libais.connect() as cluster:
        settings = cluster.settings(window.shared_name())
        return _loop(lambda number: settings.clear() if number % 2 else settings.update(items))


def writer(durable):
    with libais.connect() as cluster:
        settings = cluster.settings(window.shared_name(), durable=durable)
        return _loop(lambda _: settings.update(key=VALUE))


def popper():
    with libais.connect() as cluster:
        settings = cluster.settings(window.shared_name())
        for _ in window.numbers():
            settings.pop("key", None)
    return {}


def querier():
    with cmap.Handle() as handle:
        return _loop(lambda _: handle.get("totem.cluster_name"))


# Locks.


def locker(has_new_names):
    with libais.connect() as cluster:

        def call(number):
            with cluster.lock(f"{window.shared_name()}/{number if has_new_names else 0}"):
                pass

        return _loop(call)


def idle_lockers(connections, names):
    """Each connection takes and releases its own names before the period, and then stays open."""

    async def use(cluster, name):
        # A release that counts idle names has no room for the last ones.
        with contextlib.suppress(TimeoutError):
            async with cluster.lock(f"{window.own_name()}/{name}", timeout=TIMEOUT / 10):
                pass

    async def main():
        serials = itertools.count()
        async with contextlib.AsyncExitStack() as stack:
            for _ in range(connections):
                cluster = await stack.enter_async_context(libais.aconnect())
                await asyncio.gather(*(use(cluster, next(serials)) for _ in range(names)))
            end = await asyncio.to_thread(window.end)
            await asyncio.sleep(end - time.monotonic())

    asyncio.run(main())
    return {}


# Queues.


def worker(durable):
    with libais.connect() as cluster:
        queue = cluster.queue(window.shared_name(), durable=durable)

        def call(_):
            queue.put(VALUE)
            queue.get(TIMEOUT).ack()

        return _loop(call)


def sender():
    with msg.Handle() as handle:
        return _loop(lambda _: handle.send(window.shared_name(), VALUE))


def asker(work=0.0):
    with msg.Handle() as handle:

        def call(_):
            handle.ask(window.shared_name(), VALUE, TIMEOUT)
            window.work(work)

        return _loop(call)


def reader(work=0.0, replies=False, size=16_000_000):
    with msg.Handle() as handle, handle.open(window.shared_name(), create=True, sizes=[size] * 4) as queue:

        def take(timeout):
            try:
                message = queue.get(timeout)
            except msg.EmptyError:
                raise TimeoutError from None
            window.work(work)
            if replies:
                message.reply(VALUE)
            return 1

        return window.receive(take)


def async_sender(reads=False):
    """Only the C library has saMsgMessageSendAsync. The runner has compiled the program."""
    command = ["../async_sender.bin", window.shared_name(), str(window.end()), str(int(reads))]
    return window.report_sent(int(subprocess.check_output(command)))
