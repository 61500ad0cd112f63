"""Compare the gateway with etcd under kube-apiserver: create and list ConfigMaps while clients watch them.

Each store has three nodes on the same disk, and one kube-apiserver uses the first node. The exit status is 1
if the gateway misses its goal. Needs root, etcd (see tests.bench.systems) and Kubernetes.

16 clients create 10,000 ConfigMaps of 1 kB while 100 clients watch them. AISEXEC_KUBERNETES names the
directory of Kubernetes' programs, if they are not on PATH. kube-apiserver answers a consistent list from its
cache with the gateway, or with etcd 3.5.13 or later. The list is timed separately, because an older etcd
answers it itself.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import statistics
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ProcessPoolExecutor, ThreadPoolExecutor
from functools import partial
from pathlib import Path

from aisexec_tools.gateway import certificates
from tests.bench import systems
from tests.bench.plan import ETCD, OURS
from tests.bench.systems import ETCD_PORT, NICE
from tests.harness.kubernetes import TIMEOUT, Api, config_map, missing, program, request
from tests.harness.wait import wait_until

GOAL = 1.5
"""The gateway's time may be this multiple of etcd's."""
GATEWAY = "gateway"
WRITERS = 16
VALUE = "x" * 1000
PATH = "/api/v1/namespaces/bench/configmaps"


@contextlib.contextmanager
def api_server(directory, store):
    """Run a kube-apiserver on the store at this address, and yield a function that makes a client."""
    authority = certificates.new_authority()
    files = {
        "ca.crt": authority.certificate,
        "accounts.key": authority.key,
        "server.pem": b"".join(certificates.new_server(authority, ["127.0.0.1"], 1)),
        "client.pem": b"".join(certificates.new_client(authority, "bench", 1)),
    }
    for name, data in files.items():
        (directory / name).write_bytes(data)
    flags = {
        "etcd-servers": f"http://{store}:{ETCD_PORT}",
        "bind-address": "127.0.0.1",
        "advertise-address": "192.0.2.1",
        "service-cluster-ip-range": "10.96.0.0/16",
        "client-ca-file": "ca.crt",
        "tls-cert-file": "server.pem",
        "tls-private-key-file": "server.pem",
        "service-account-issuer": "https://bench.invalid",
        "service-account-key-file": "ca.crt",
        "service-account-signing-key-file": "accounts.key",
        # It delays writes that have many watchers, which would hide the store's share of the time.
        "enable-priority-and-fairness": "false",
    }
    command = [program("kube-apiserver"), *(f"--{name}={value}" for name, value in flags.items())]
    log = directory / "kube-apiserver.log"
    with log.open("w") as output, subprocess.Popen(command, cwd=directory, stderr=output) as process:
        try:
            new_client = partial(Api, "127.0.0.1", directory)
            wait_until(lambda: new_client().attempt("/readyz"), TIMEOUT, lambda: log.read_text()[-3000:], 0.5)
            yield new_client
        finally:
            process.kill()


def follow(api, version, objects):
    """Read events until there was one for each object, and return how often the watch was ended."""
    seen, restarts = 0, -1
    while seen < objects:
        restarts += 1
        with api.watch(PATH, version) as sock:
            sock.settimeout(TIMEOUT)
            last, rest = b"", b""
            while seen < objects and (data := sock.recv(1 << 16)):
                *lines, rest = (rest + data).split(b"\n")
                seen += len(lines)
                last = lines[-1] if lines else last
        # kube-apiserver ends a watch whose client falls behind. Decoding all events would be too slow.
        if last:
            event = json.loads(last)
            assert event["type"] == "ADDED", event
            version = event["object"]["metadata"]["resourceVersion"]
    return restarts


def follow_all(new_client, version, objects, watchers):
    api = new_client()
    with ThreadPoolExecutor(watchers) as pool:
        return sum(pool.map(lambda _: follow(api, version, objects), range(watchers)))


def count_watches(api):
    lines = api.attempt("/metrics", timeout=TIMEOUT).decode().splitlines()
    wanted = ("apiserver_longrunning_requests{", 'resource="configmaps",scope="namespace"')
    return sum(int(line.split()[-1]) for line in lines if all(part in line for part in wanted))


def measure(new_client, objects, watchers):
    """Return the seconds until all watchers have all objects, those of one list, and the ended watches."""
    api = new_client()
    api.call("/api/v1/namespaces", {"metadata": {"name": "bench"}})
    version = api.call(PATH)["metadata"]["resourceVersion"]

    def write(first):
        with contextlib.closing(api.connect()) as connection:
            for number in range(first, objects, WRITERS):
                status, data = request(connection, PATH, config_map(f"map-{number}", VALUE))
                assert status == 201, data

    # In a process of their own, the watchers do not compete with the writers for the interpreter's lock.
    with ProcessPoolExecutor(1) as other, ThreadPoolExecutor(WRITERS) as pool:
        own = count_watches(api)
        following = other.submit(follow_all, new_client, version, objects, watchers)
        wait_until(lambda: count_watches(api) >= own + watchers, TIMEOUT, "the watches have begun", 0.5)
        began = time.monotonic()
        list(pool.map(write, range(WRITERS)))
        restarts = following.result()
        created = time.monotonic()
        assert len(api.call(PATH)["items"]) == objects
        return created - began, time.monotonic() - created, restarts


def compare(rounds, objects, watchers):
    """Print each round, and return the ratio of the median times."""
    totals = {ETCD: [], GATEWAY: []}
    for _ in range(rounds):
        for name, kind in ((ETCD, ETCD), (GATEWAY, OURS)):
            with (
                tempfile.TemporaryDirectory(dir="/var/tmp") as directory,
                systems.start(kind, Path(directory)) as system,
                systems.with_gateways(system),
            ):
                options = f"--objects={objects}", f"--watchers={watchers}", "--client", directory
                words = [*NICE, sys.executable, "-m", "tests.bench.kubernetes", *options, system.address(1)]
                command = system.network.hosts[1].enter(words)
                create, listing, restarts = json.loads(subprocess.check_output(command))
            print(f"{name}: create {create:.2f} s, list {listing:.2f} s, {restarts} watches resumed")
            totals[name].append(create + listing)
    return statistics.median(totals[GATEWAY]) / statistics.median(totals[ETCD])


def main():
    parser = argparse.ArgumentParser("tests.bench.kubernetes", description=__doc__)
    parser.add_argument("--rounds", type=int, default=1)
    parser.add_argument("--objects", type=int, default=10_000)
    parser.add_argument("--watchers", type=int, default=100)
    parser.add_argument("--client", nargs=2, help=argparse.SUPPRESS)
    arguments = parser.parse_args()
    if missing():
        return missing()
    if arguments.client:
        directory, store = arguments.client
        with api_server(Path(directory), store) as new_client:
            print(json.dumps(measure(new_client, arguments.objects, arguments.watchers)))
        return 0
    ratio = compare(arguments.rounds, arguments.objects, arguments.watchers)
    print(f"The gateway takes {ratio:.2f} times as long as etcd; the goal is at most {GOAL}")
    return int(ratio > GOAL)


if __name__ == "__main__":
    sys.exit(main())
