"""Compare queues and locks with Redis, NATS JetStream and etcd: three nodes each, with Python clients.

Needs root, Debian's redis-server, nats-server and etcd-server, and `pip install redis nats-py`. A system that
is not installed is skipped. All data stays in memory, except that etcd writes to disk. This module is also
the client: python -m tests.bench.others ROLE KIND NUMBER SECONDS [ADDRESS]
"""

from __future__ import annotations

import asyncio
import contextlib
import importlib.util
import json
import os
import shutil
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from aisexec_tools.bench.figures import BenchError
from aisexec_tools.lab import Host, Network
from tests.bench import jobs
from tests.bench.durable import (
    ETCD,
    NICE,
    NODES,
    OURS,
    TIMEOUT,
    Command,
    aisexec,
    encoded,
    etcd,
    etcd_gateway,
    etcd_program,
)
from tests.bench.jobs import ANSWER_TIME, NATS_PORT, REDIS_PORT
from tests.harness.cluster import prefix
from tests.harness.wait import wait_until

REDIS, NATS = "redis", "nats"
SENDERS = LOCKERS = (1, 16)
SIZE = 100
QUEUE = "bench"
BATCH = 100
"""Maximum number of messages that a reader fetches at once."""
JOBS = ((1, 1), (1, BATCH), (4, 1), (4, BATCH))
"""The number of workers and the size of the batches in each measurement of acknowledged jobs."""
NATS_PEER_PORT = 6222
LEASE = 10
"""Expiry of a Redis lock in seconds."""
UNITS = {
    "rate": "per second",
    "age": "ms from sending to reading",
    "slowest": "slowest sender, relative to the mean",
}

Servers = Callable[[int, Host, Path, Sequence[Host]], list[str]]


def program(name: str) -> str | None:
    """Return the path of a server program, or None. Variables such as AISEXEC_REDIS_SERVER override it."""
    variable = f"AISEXEC_{name.upper().replace('-', '_')}"
    return os.environ.get(variable) or shutil.which(name, path=f"{os.environ['PATH']}:/usr/sbin")


def _redis(number: int, host: Host, place: Path, hosts: Sequence[Host]) -> list[str]:
    primary = [] if number == 1 else ["--replicaof", hosts[0].address, str(REDIS_PORT)]
    own = ["--bind", host.address, "--port", str(REDIS_PORT), "--dir", str(place), "--save", ""]
    return [program("redis-server") or "", *own, "--protected-mode", "no", *primary]


def _nats(number: int, host: Host, place: Path, hosts: Sequence[Host]) -> list[str]:
    routes = ",".join(f"nats://{one.address}:{NATS_PEER_PORT}" for one in hosts)
    own = ["-a", host.address, "-p", str(NATS_PORT), "-n", f"n{number}", "-js", "-sd", str(place)]
    here = f"nats://{host.address}:{NATS_PEER_PORT}"
    peers = ["--cluster_name", "bench", "-cluster", here, "-routes", routes]
    return [program("nats-server") or "", *own, *peers]


@contextlib.contextmanager
def servers(kind: str, command: Servers, directory: Path) -> Iterator[Command]:
    """Run one server on each of three nodes."""
    with contextlib.ExitStack() as stack:
        network = stack.enter_context(Network(prefix(), "10.79.0"))
        hosts = [network.add_host(number) for number in range(1, NODES + 1)]
        for number, host in enumerate(hosts, start=1):
            place = directory / str(number)
            place.mkdir()
            with open(directory / f"log{number}", "wb") as log:
                words = host.enter([*NICE, *command(number, host, place, hosts)])
                process = subprocess.Popen(words, stdout=log, stderr=log)
            stack.callback(process.wait)
            stack.callback(process.kill)

        def on(number: int, words: Sequence[str]) -> list[str]:
            # Redis accepts writes only on its primary.
            return hosts[number - 1].enter([*words, hosts[0 if kind == REDIS else number - 1].address])

        def answers() -> bool:
            words = on(1, _client("send", kind, 0, 0.0))
            return subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True).returncode == 0

        wait_until(answers, TIMEOUT, f"{kind} answers", 0.5)
        yield on


def clusters() -> Iterator[tuple[str, Callable[[Path], contextlib.AbstractContextManager[Command]]]]:
    """Yield the name and cluster factory of each installed system."""
    yield OURS, aisexec
    for kind, command, module in ((REDIS, _redis, "redis"), (NATS, _nats, "nats")):
        if program(f"{kind}-server") and importlib.util.find_spec(module):
            yield kind, lambda directory, kind=kind, command=command: servers(kind, command, directory)
    if etcd_program():
        yield ETCD, etcd


def measure(on: Command, kind: str, seconds: float) -> Iterator[tuple[str, dict[str, float]]]:
    """Run the queue and lock measurements, and yield the name and figures of each."""
    for senders in SENDERS if kind != ETCD else ():
        sent = [("send", number, number % (NODES - 1) + 1) for number in range(senders)]
        read, *counts = _together(on, kind, seconds, [("read", 0, NODES), *sent])
        each = [one["count"] for one in counts]
        slowest = min(each) / max(1.0, statistics.mean(each))
        figures = {"rate": read["count"] / seconds, "age": read["age"]}
        if senders > 1:
            figures["slowest"] = slowest
        yield f"a queue, {senders} sender{'s' * (senders > 1)}", figures
    for point, (workers, batch) in enumerate(JOBS if kind != ETCD else ()):
        roles = [("put", point, 1), *(("work", point, NODES - number % NODES) for number in range(workers))]
        _, *found = _together(on, kind, seconds, roles)
        how = f"in batches of {batch}" if batch > 1 else "one at a time"
        yield (
            f"acknowledged jobs, {workers} worker{'s' * (workers > 1)}, {how}",
            {"rate": sum(each["count"] for each in found) / seconds},
        )
    for lockers in LOCKERS if kind != NATS else ():
        roles = [("lock", number, number % NODES + 1) for number in range(lockers)]
        found = _together(on, kind, seconds, roles)
        yield (
            f"a lock each, {lockers} program{'s' * (lockers > 1)}",
            {"rate": sum(each["count"] for each in found) / seconds},
        )


def _together(
    on: Command, kind: str, seconds: float, roles: Sequence[tuple[str, int, int]]
) -> list[dict[str, float]]:
    """Run one client per (role, number, node) in `roles`, start them together, and return their figures."""
    pipes: dict[str, Any] = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    processes = [
        subprocess.Popen(on(node, _client(role, kind, number, seconds)), **pipes)
        for role, number, node in roles
    ]
    for process in processes:
        process.stdout.readline()
    for process in processes:
        process.stdin.write("\n")
        process.stdin.flush()
    found = []
    for process in processes:
        output, _ = process.communicate(timeout=TIMEOUT + seconds)
        if process.returncode:
            raise BenchError(f"a client of {kind} ended with status {process.returncode}")
        found.append(json.loads(output))
    return found


def _client(role: str, kind: str, number: int, seconds: float) -> list[str]:
    return [*NICE, sys.executable, "-m", "tests.bench.others", role, kind, str(number), str(seconds)]


# The client process.


def send(act: Callable[[bytes], object], seconds: float) -> dict[str, float]:
    """Send timestamped messages one at a time for `seconds`, and return their count."""
    count, end = 0, time.monotonic() + seconds
    while (now := time.monotonic()) < end:
        act(f"{now:.6f}".encode().ljust(SIZE))
        count += 1
    return {"count": count}


def read(act: Callable[[], Sequence[bytes]], seconds: float) -> dict[str, float]:
    """Read for `seconds`. Return the count and the median age in milliseconds of the last 1000 messages."""
    count, ages, end = 0, [0.0], time.monotonic() + seconds
    while (now := time.monotonic()) < end:
        messages = act()
        count += len(messages)
        ages = [*ages, *(now - float(message) for message in messages)][-1000:]
    return {"count": count, "age": 1000 * statistics.median(ages)}


def put(act: Callable[[Sequence[bytes]], object], batch: int, seconds: float) -> dict[str, float]:
    """Send jobs in batches for `seconds`, and return their count."""
    some = [bytes(SIZE)] * batch
    return {"count": batch * repeat(lambda: act(some), seconds)["count"]}


def work(act: Callable[[], Sequence[bytes]], seconds: float) -> dict[str, float]:
    """Take and acknowledge jobs for `seconds`, and return their count."""
    count, end = 0, time.monotonic() + seconds
    while time.monotonic() < end:
        count += len(act())
    return {"count": count}


def repeat(act: Callable[[], object], seconds: float) -> dict[str, float]:
    """Repeat a call for `seconds`, and return the count."""
    count, end = 0, time.monotonic() + seconds
    while time.monotonic() < end:
        act()
        count += 1
    return {"count": count}


def _own(role: str, name: str, _: str, stack: contextlib.ExitStack) -> Callable[..., object]:
    from libais import lck, msg
    from libais.errors import NotExistError, QueueFullError

    if role == "lock":
        locks = stack.enter_context(lck.Handle())
        return lambda: locks.exclusive(name).release()
    messages = stack.enter_context(msg.Handle())
    if role == "send":

        def put(data: bytes) -> None:
            while True:
                with contextlib.suppress(NotExistError, QueueFullError):
                    return messages.send(QUEUE, data)
                time.sleep(0.001)

        return put
    queue = stack.enter_context(messages.open(QUEUE, create=True, empty=True))

    def take() -> list[bytes]:
        with contextlib.suppress(msg.EmptyError):
            return [message.data for message in queue.get_many(BATCH, 1.0)]
        return []

    return take


def _of_redis(role: str, name: str, address: str, stack: contextlib.ExitStack) -> Callable[..., object]:
    import redis

    client = stack.enter_context(redis.Redis(address, REDIS_PORT))
    client.ping()
    if role == "lock":

        def pair() -> None:
            with client.lock(name, timeout=LEASE):
                pass

        return pair
    if role == "send":
        return lambda data: client.rpush(QUEUE, data)
    client.delete(QUEUE)

    def take() -> list[bytes]:
        found = client.blmpop(1, 1, QUEUE, direction="LEFT", count=BATCH)
        return found[1] if found else []

    return take


def _of_nats(role: str, _: str, address: str, stack: contextlib.ExitStack) -> Callable[..., object]:
    import nats
    from nats.errors import TimeoutError as NothingThere

    run = stack.enter_context(asyncio.Runner()).run
    client = run(nats.connect(f"nats://{address}:{NATS_PORT}"))
    stream = client.jetstream(timeout=ANSWER_TIME)
    how = {"subjects": [QUEUE], "num_replicas": NODES, "storage": "memory", "retention": "workqueue"}
    run(stream.add_stream(name=QUEUE, **how))
    if role == "send":
        return lambda data: run(stream.publish(QUEUE, data))
    run(stream.purge_stream(QUEUE))
    messages = run(stream.pull_subscribe(QUEUE, durable="reader"))

    async def take() -> list[bytes]:
        try:
            found = await messages.fetch(BATCH, timeout=1)
        except NothingThere:
            return []
        for message in found:
            await message.ack()
        return [message.data for message in found]

    return lambda: run(take())


def _of_etcd(_: str, name: str, address: str, __: contextlib.ExitStack) -> Callable[..., object]:
    call = etcd_gateway(address)
    lease = call("lease/grant", TTL=int(TIMEOUT))["ID"]
    lock_name = encoded(name.encode())
    return lambda: call("lock/unlock", key=call("lock/lock", name=lock_name, lease=lease)["key"])


CLIENTS = {OURS: _own, REDIS: _of_redis, NATS: _of_nats, ETCD: _of_etcd}
JOB_CLIENTS = {OURS: jobs.of_aisexec, REDIS: jobs.of_redis, NATS: jobs.of_nats}
ROLES: dict[str, Callable[..., dict[str, float]]] = {"send": send, "read": read, "lock": repeat, "work": work}


def client(role: str, kind: str, number: int, seconds: float, address: str = "") -> dict[str, float]:
    """Connect, wait for the start signal, run the role and return its figures."""
    with contextlib.ExitStack() as stack:
        if role in ("put", "work"):
            act = JOB_CLIENTS[kind](role, f"jobs{number}", JOBS[number][1], address, stack)
        else:
            act = CLIENTS[kind](role, f"lock{number}", address, stack)
        print(flush=True)
        sys.stdin.readline()
        return put(act, JOBS[number][1], seconds) if role == "put" else ROLES[role](act, seconds)


if __name__ == "__main__":
    role_, kind_, number_, seconds_, *address_ = sys.argv[1:]
    print(json.dumps(client(role_, kind_, int(number_), float(seconds_), *address_)))
