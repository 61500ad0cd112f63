"""Put the load of `etcdctl check perf` on three nodes for a few seconds, and count the work for each write.

    python -m tests.bench.check_perf [--seconds 4] [--systems aisexec etcd] m l

Needs root and Debian's etcd-client. All clients connect to node 1. `make bench` runs the whole check.

The check writes new keys of about 275 bytes with values of 1 KiB for 60 s, and then deletes them with one
call. Load `m` has 200 clients that offer 1,000 writes per second, and load `l` has 500 that offer 8,000. Each
client has its own connection, and waits for each answer. The check passes if no write fails, the rate exceeds
90% of the offered one, no write takes more than 0.5 s, and the latency's standard deviation is at most 0.1 s.

Above about 3,400 writes per second, the whole check fills the store before it ends. The report shows the
refused writes, which etcdctl does not count in its rate. The short run here shows neither the cost of a large
store nor that of the deletion.
"""

from __future__ import annotations

import argparse
import contextlib
import re
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path

from aisexec_tools.bench.figures import BenchError
from tests.bench import systems
from tests.bench.counts import CLIENTS, DAEMONS, GATEWAYS, Figures, Meter, per_operation
from tests.bench.durable import encoded, etcd_gateway
from tests.bench.plan import CHECK_LOADS, ETCD, NODES, OURS
from tests.bench.systems import ETCD_PORT, NICE, TIMEOUT, System
from tests.harness.inside import inside_namespace
from tests.harness.wait import wait_until

DURATION = 60.0
"""Seconds for which etcdctl writes. It has no option for that."""
WARMUP = 1.0
RESULTS = {
    "rate": r"Throughput (?:is|too low:) (\d+) writes/s",
    "slowest": r"Slowest request took (?:too long: )?([\d.]+)s",
    "stddev": r"Stddev (?:is|too high:) ([\d.]+)s",
}


def measure(load: str, system: System, _: float) -> Figures:
    """Run the whole check. Return etcdctl's results, and the counts for each write."""
    with systems.with_gateways(system) as served, _etcdctl(load, served) as process:
        # The counts end before etcdctl deletes its keys.
        counts = _count(process, served, DURATION - 5 * WARMUP)
        try:
            return counts | results(process.communicate(timeout=TIMEOUT)[0])
        except subprocess.TimeoutExpired:
            raise BenchError("etcdctl check perf does not end") from None


def sample(load: str, system: System, seconds: float) -> Figures:
    """Run the beginning of the check. Return the write rate, and the counts for each write."""
    with systems.with_gateways(system) as served, _etcdctl(load, served) as process:
        return _count(process, served, seconds)


def results(output: str) -> Figures:
    """Parse etcdctl's output. `passed` is 1 or 0, `errors` counts failed writes, and times are in seconds."""
    found = {name: re.search(pattern, output) for name, pattern in RESULTS.items()}
    verdict = re.search(r"(?m)^(PASS|FAIL)$", output)
    if not verdict or not all(found.values()):
        raise BenchError(f"etcdctl check perf has ended without a verdict: {output[-500:]}")
    errors = sum(map(int, re.findall(r"(?m)^FAIL: ERROR\(.*\) -> (\d+)$", output)))
    figures = {name: float(match[1]) for name, match in found.items()}
    return figures | {"errors": errors, "passed": float(verdict[1] == "PASS")}


@contextlib.contextmanager
def _etcdctl(load: str, system: System) -> Iterator[subprocess.Popen[str]]:
    if not shutil.which("etcdctl"):
        raise BenchError("install etcd-client to run etcdctl check perf")
    # etcdctl refuses a prefix that has keys, and a check that was ended early leaves its keys behind.
    check = ["check", "perf", f"--load={load}", f"--prefix=/etcdctl-check-{load}/"]
    words = [*NICE, "etcdctl", f"--endpoints=http://{system.address(1)}:{ETCD_PORT}", *check]
    output = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True, "errors": "replace"}
    with subprocess.Popen(system.network.hosts[1].enter(words), **output) as process:
        try:
            yield process
        finally:
            process.kill()


def _count(process: subprocess.Popen[str], system: System, seconds: float) -> Figures:
    """Wait until etcdctl writes, and then count for `seconds`. Each write raises the revision by one."""
    call = etcd_gateway(system.address(NODES))

    def revision() -> int:
        if process.poll() is not None:
            raise BenchError(f"etcdctl check perf has ended early: {process.stdout.read()[-500:]}")
        with inside_namespace(system.network.hosts[NODES].name):
            return int(call("kv/range", key=encoded(b"none"))["header"]["revision"])

    idle = revision()
    wait_until(lambda: revision() > idle, TIMEOUT, "etcdctl writes", 0.1)
    time.sleep(WARMUP)
    groups = {DAEMONS: system.daemons, GATEWAYS: system.gateways, CLIENTS: [process.pid]}
    groups |= {f"daemon{node}": [pid] for node, pid in enumerate(system.daemons, 1)}
    first, began = revision(), time.monotonic()
    meter = Meter(groups, system.network.hosts[1] if system.kind == OURS else None)
    time.sleep(seconds)
    totals = meter.stop()
    writes = revision() - first
    return {"rate": writes / (time.monotonic() - began)} | per_operation(totals, writes)


def main() -> None:
    parser = argparse.ArgumentParser("tests.bench.check_perf", description=__doc__)
    parser.add_argument("loads", nargs="+", choices=CHECK_LOADS)
    parser.add_argument("--seconds", type=float, default=4.0, help="for each load (default %(default)s)")
    parser.add_argument("--systems", nargs="+", choices=(OURS, ETCD), default=[OURS])
    arguments = parser.parse_args()
    # timeout(1) sends SIGTERM, and the namespaces must be removed then, too.
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    for kind in arguments.systems:
        with (
            tempfile.TemporaryDirectory(prefix="aisexec-bench-", dir="/var/tmp") as directory,
            systems.start(kind, Path(directory)) as system,
        ):
            for load in dict.fromkeys(arguments.loads):
                figures = sample(load, system, arguments.seconds)
                print(f"{kind}, load {load}: {figures.pop('rate'):.0f} writes/s. For each write:")
                for suffix, title in (("_cpu", "CPU µs"), ("_wakeups", "wake-ups"), ("", "ring")):
                    names = [name for name in figures if name.endswith(suffix)]
                    if cells := [f"{name.removesuffix(suffix)} {figures.pop(name):.4g}" for name in names]:
                        print(f"  {title}: {', '.join(cells)}", flush=True)


if __name__ == "__main__":
    main()
