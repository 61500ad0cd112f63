"""The programs of test_evt_bursts.py. They use only calls that the previous release's library has, too.

Usage: burst_client.py ROLE CHANNEL COUNT SIZE. Each event starts with its number.
"""

import asyncio
import os
import signal
import sys
import threading
import time

import libais

WORK = 0.0001
"""The seconds of CPU time that a subscriber spends on each event."""
TASKS = 50


def event(number, size):
    return number.to_bytes(4).ljust(size, b".")


def work():
    end = time.perf_counter() + WORK
    while time.perf_counter() < end:
        pass


def receive(channel, count):
    """Return the numbers of the next `count` events."""
    numbers = []
    for _ in range(count):
        numbers.append(int.from_bytes(channel.get(20).data[:4]))
        work()
    return numbers


def open_as_reader(cluster, name):
    """Subscribe and read once, so that a late start of this process does not decide the test."""
    channel = cluster.events(name)
    channel.publish(b"first")
    assert channel.get(20).data == b"first"
    print("ready", flush=True)
    return channel


def subscribe(cluster, name, count, size):
    numbers = receive(open_as_reader(cluster, name), count)
    print(len(set(numbers)))


def subscribe_later(cluster, name, count, size):
    channel = cluster.events(name)
    print("ready", flush=True)
    sys.stdin.readline()
    print(len({channel.get(20).data[:4] for _ in range(count)}))


def stop_reading(cluster, name, count, size):
    with open_as_reader(cluster, name):
        sys.stdin.readline()


def publish(cluster, name, count, size):
    channel = cluster.events(name)
    longest = 0.0
    for number in range(count):
        began = time.monotonic()
        channel.publish(event(number, size))
        longest = max(longest, time.monotonic() - began)
    print(longest)


def publish_from_tasks(cluster, name, count, size):
    """Print the longest time for which the loop was blocked."""
    channel = cluster.events(name, subscribe=False)

    async def send(first):
        for number in range(first, count, TASKS):
            await channel.apublish(event(number, size))

    async def main():
        longest = 0.0
        async with cluster.lock(name):
            tasks = asyncio.gather(*map(send, range(TASKS)))
            while not tasks.done():
                began = time.monotonic()
                await asyncio.sleep(0.01)
                longest = max(longest, time.monotonic() - began)
            await tasks
        print(longest)

    asyncio.run(main())


def publish_under_lock(cluster, name, count, size):
    channel = cluster.events(name, subscribe=False)
    with cluster.lock(name):
        print("locked", flush=True)
        for number in range(count):
            channel.publish(event(number, size))
    sys.stdin.readline()


def publish_and_die(cluster, name, count, size):
    channel = cluster.events(name, subscribe=False)
    for number in range(count):
        channel.publish(event(number, size))
    os.kill(os.getpid(), signal.SIGKILL)


def exchange(cluster, name, count, size):
    """Publish while a thread reads the other program's events through the same connection."""
    mine, theirs = name.split(",")
    channel = cluster.events(min(mine, theirs), theirs)
    channel.publish(b"first", theirs)
    channel.get(20)
    print("ready", flush=True)
    sys.stdin.readline()
    sender = threading.Thread(target=lambda: [channel.publish(event(n, size), mine) for n in range(count)])
    sender.start()
    numbers = receive(channel, count)
    sender.join()
    print(len(set(numbers)))


if __name__ == "__main__":
    role, channel_name, *sizes = sys.argv[1:]
    with libais.connect(on_lost=lambda loss: print(loss, flush=True)) as connection:
        globals()[role](connection, channel_name, *map(int, sizes))
