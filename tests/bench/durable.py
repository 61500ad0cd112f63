"""Compare durable writes with etcd: three nodes each, Python clients, the same disk, in alternating rounds.

Needs root and etcd (Debian's etcd-server, or the program named in AISEXEC_ETCD). Each client process writes
100 bytes to its own key and waits for the acknowledgement before the next write. This module is also the
client: python -m tests.bench.durable KIND NUMBER SECONDS [ADDRESS]
"""

from __future__ import annotations

import base64
import contextlib
import http.client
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

import libais
from aisexec_tools.bench.figures import BenchError
from aisexec_tools.lab import Network
from libais import ckpt
from tests.bench.ring import CLIENT_NICE
from tests.harness.cluster import Cluster, prefix
from tests.harness.config_file import Settings
from tests.harness.wait import wait_until

ETCD, OURS, STORE = "etcd", "aisexec", "store"
CLIENTS = (1, 16)
SIZE = 100
NODES = 3
PORT, PEER_PORT = 2379, 2380
TIMEOUT = 60.0
NICE = ("nice", "-n", str(CLIENT_NICE))
"""Command prefix for all processes except the aisexec daemons, which use real-time priority."""
CONFIGURATION = "ckpt {\n    durable: bench\n}\n"

Command = Callable[[int, Sequence[str]], list[str]]
"""Wraps a command so that it runs on the given node."""


def etcd_program() -> str | None:
    """Return the path of etcd, or None if it is not installed."""
    return os.environ.get("AISEXEC_ETCD") or shutil.which("etcd")


@contextlib.contextmanager
def etcd(directory: Path) -> Iterator[Command]:
    """Run a three-node etcd cluster with default settings."""
    program = etcd_program()
    if program is None:
        raise BenchError("etcd is missing: install etcd-server")
    with contextlib.ExitStack() as stack:
        network = stack.enter_context(Network(prefix(), "10.79.0"))
        hosts = {number: network.add_host(number) for number in range(1, NODES + 1)}
        peers = ",".join(f"n{number}=http://{host.address}:{PEER_PORT}" for number, host in hosts.items())
        for number, host in hosts.items():
            own, peer = (f"http://{host.address}:{port}" for port in (PORT, PEER_PORT))
            arguments = {
                "name": f"n{number}",
                "data-dir": str(directory / str(number)),
                "listen-client-urls": own,
                "advertise-client-urls": own,
                "listen-peer-urls": peer,
                "initial-advertise-peer-urls": peer,
                "initial-cluster": peers,
            }
            options = [f"--{name}={value}" for name, value in arguments.items()]
            with open(directory / f"log{number}", "wb") as log:
                process = subprocess.Popen(host.enter([*NICE, program, *options]), stdout=log, stderr=log)
            stack.callback(process.wait)
            stack.callback(process.kill)

        def on(number: int, command: Sequence[str]) -> list[str]:
            return hosts[number].enter([*command, hosts[number].address])

        def answers() -> bool:
            command = on(1, _client(ETCD, 0, 0.0))
            return subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True).returncode == 0

        wait_until(answers, TIMEOUT, "etcd answers", 0.5)
        yield on


@contextlib.contextmanager
def aisexec(directory: Path) -> Iterator[Command]:
    """Run a three-node aisexec cluster with a durable checkpoint."""
    settings = Settings(totem={"token": 1000, "token_coefficient": 0}, extra=CONFIGURATION)
    with Cluster("a" * NODES, directory, settings) as cluster:
        cluster.start()
        yield lambda number, command: cluster[number].host.enter([*command])


CLUSTERS = {ETCD: etcd, OURS: aisexec}


def point(clients: int) -> str:
    """Return the name of the measurement with this many clients."""
    return f"durable writes, {clients} client{'s' if clients > 1 else ''}"


def measure(on: Command, kind: str, clients: int, seconds: float) -> dict[str, float]:
    """Return the writes per second and the median latency in milliseconds."""
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    processes = [
        subprocess.Popen(on(number % NODES + 1, _client(kind, number, seconds)), **pipes)
        for number in range(clients)
    ]
    for process in processes:
        process.stdout.readline()  # its first write has succeeded
    for process in processes:
        process.stdin.write("\n")
        process.stdin.flush()
    latencies: list[float] = []
    for process in processes:
        output, _ = process.communicate(timeout=TIMEOUT + seconds)
        if process.returncode:
            raise BenchError(f"a client of {kind} ended with status {process.returncode}")
        latencies += json.loads(output)
    return {"rate": len(latencies) / seconds, "median": statistics.median(latencies) * 1000}


def _client(kind: str, number: int, seconds: float) -> list[str]:
    return [*NICE, sys.executable, "-m", "tests.bench.durable", kind, str(number), str(seconds)]


# The client process.


def client(kind: str, number: int, seconds: float, address: str = "") -> list[float]:
    """Wait for the start signal, write for `seconds`, and return the latency of each write."""
    key, found = f"client{number}", []
    with contextlib.ExitStack() as stack:
        write = _etcd_writer(address, key) if kind == ETCD else _own_writer(stack, kind, key)
        write(bytes(SIZE))
        print(flush=True)
        sys.stdin.readline()
        now = time.perf_counter()
        end = now + seconds
        while now < end:
            before = now
            write(os.urandom(SIZE))
            now = time.perf_counter()
            found.append(now - before)
    return found


def _own_writer(stack: contextlib.ExitStack, kind: str, key: str) -> Callable[[bytes], object]:
    if kind == STORE:
        store = stack.enter_context(libais.connect()).kv
        return lambda data: store.put(key, data)
    handle = stack.enter_context(ckpt.Handle(retry_for=TIMEOUT))
    mapping = stack.enter_context(handle.mapping("bench"))
    return lambda data: mapping.__setitem__(key, data)


def _etcd_writer(address: str, key: str) -> Callable[[bytes], object]:
    call = etcd_gateway(address)
    return lambda data: call("kv/put", key=encoded(key.encode()), value=encoded(data))


def encoded(data: bytes) -> str:
    """Encode a key or value in base64, as etcd's JSON gateway requires."""
    return base64.b64encode(data).decode()


def etcd_gateway(address: str) -> Callable[..., dict[str, Any]]:
    """Return a function that calls etcd's JSON gateway over one persistent connection."""
    connection = http.client.HTTPConnection(address, PORT, timeout=TIMEOUT)

    def call(path: str, **words: object) -> dict[str, Any]:
        connection.request("POST", f"/v3/{path}", json.dumps(words))
        answer = connection.getresponse()
        text = answer.read()
        if answer.status != http.HTTPStatus.OK:
            raise BenchError(f"etcd: {answer.status} {text!r}")
        found: dict[str, Any] = json.loads(text)
        return found

    return call


if __name__ == "__main__":
    kind_, number_, seconds_, *address_ = sys.argv[1:]
    print(json.dumps(client(kind_, int(number_), float(seconds_), *address_)))
