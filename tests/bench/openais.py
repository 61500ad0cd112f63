"""Compare the AIS services with OpenAIS, using the same client linked against each library in turn.

    python -m tests.bench.openais PREFIX [--nodes N] [--transport udp|udpu] [--rounds N] [--beside CHECKOUT]

PREFIX is where corosync 1.4 and OpenAIS 1.1 are installed. Needs root.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import os
import statistics
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Callable, Iterator
from pathlib import Path

from aisexec_tools.bench.build import AIS_SOURCES, FLAGS, ais_client
from aisexec_tools.lab import Host, Network
from tests.bench.ring import CLIENT_NICE
from tests.harness.cluster import Cluster, prefix
from tests.harness.config_file import Settings
from tests.harness.wait import wait_until

SIZES = {
    "ckpt": ("1", "1000", "5000", "20000", "200000"),
    "evt": ("1000", "10000", "50000"),
    "evs": ("5000", "20000", "200000"),
}
SECONDS, WARMUP = "0.25", "0.05"
TIMEOUT = 40.0
SERVICES = "openaisserviceenablestable:corosync_parser"
CONFIGURATION = """\
compatibility: none
totem {{
    version: 2
    secauth: off
    token: 1000
    transport: {transport}
    interface {{
        ringnumber: 0
        bindnetaddr: {address}
        mcastaddr: 239.192.7.1
        mcastport: 5405
        ttl: 1
{members}
    }}
}}
logging {{
    to_stderr: no
    to_syslog: no
    to_logfile: yes
    logfile: {directory}/log
}}
"""

Run = Callable[[list[str]], str]
"""Runs a program on the ring's first node."""


def client_of(installed: Path, directory: Path) -> Path:
    """Compile the benchmark client against OpenAIS's libraries and return its path."""
    program = directory / "calls"
    headers = [f"-I{installed}/include/{place}" for place in ("openais", "corosync", ".")]
    libraries = [f"-L{installed}/lib", "-levs", "-lcoroipcc"]
    libraries += [f"-lSa{name}" for name in ("Ckpt", "Evt", "Lck", "Msg")]
    sources = map(str, AIS_SOURCES.glob("*.c"))
    command = ["cc", *FLAGS, "-w", "-include", "saAis.h", "-o", str(program), *sources]
    subprocess.run([*command, *headers, *libraries], check=True)
    return program


@contextlib.contextmanager
def openais(installed: Path, nodes: int, transport: str, directory: Path) -> Iterator[Run]:
    """Run an OpenAIS cluster."""
    with contextlib.ExitStack() as stack:
        network = stack.enter_context(Network(prefix(), "10.78.0"))
        hosts = [network.add_host(nodeid) for nodeid in range(1, nodes + 1)]
        libraries = {**os.environ, "LD_LIBRARY_PATH": f"{installed}/lib"}
        members = "\n".join(f"member {{\nmemberaddr: {host.address}\n}}" for host in hosts)
        for host in hosts:
            place = directory / host.name
            place.mkdir()
            (place / "corosync.conf").write_text(
                CONFIGURATION.format(
                    transport=transport,
                    address=host.address,
                    members=members if transport == "udpu" else "",
                    directory=place,
                )
            )
            # Each node needs its own directory for the ring id.
            state = "mount -t tmpfs none /var/lib/corosync && exec"
            command = ["unshare", "--mount", "sh", "-c", f"{state} {installed}/sbin/corosync -f"]
            environment = {
                **libraries,
                "COROSYNC_MAIN_CONFIG_FILE": str(place / "corosync.conf"),
                "COROSYNC_DEFAULT_CONFIG_IFACE": SERVICES,
            }
            process = subprocess.Popen(host.enter(command, private_run=True), env=environment)
            stack.callback(process.wait)
            stack.callback(process.kill)

        def formed(host: Host) -> bool:
            arguments = host.enter([f"{installed}/sbin/corosync-objctl", "-a"])
            shown = subprocess.run(arguments, env=libraries, capture_output=True, text=True, check=False)
            return shown.stdout.count("status=joined") == nodes

        for host in hosts:
            wait_until(lambda host=host: formed(host), TIMEOUT, f"{nodes} members at {host.name}", 0.5)
        yield lambda arguments: subprocess.run(
            hosts[0].enter(arguments), env=libraries, stdout=subprocess.PIPE, text=True, check=True
        ).stdout


@contextlib.contextmanager
def aisexec(checkout: Path | None, nodes: int, transport: str, directory: Path) -> Iterator[Run]:
    """Run an aisexec cluster."""
    settings = Settings(transport, {"token": 1000, "token_coefficient": 0}, checkout=checkout)
    with Cluster("a" * nodes, directory, settings) as cluster:
        cluster.start()
        yield lambda arguments: cluster[1].run(arguments, 120.0)


def main() -> None:
    parser = argparse.ArgumentParser(
        "tests.bench.openais", description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("prefix", type=Path)
    parser.add_argument("--nodes", type=int, default=3)
    parser.add_argument("--transport", choices=["udp", "udpu"], default="udpu")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--services", nargs="+", choices=list(SIZES), default=list(SIZES))
    parser.add_argument("--beside", type=Path, help="also measure the aisexec of another checkout")
    options = parser.parse_args()
    rates: dict[tuple[str, ...], dict[str, list[float]]] = defaultdict(lambda: defaultdict(list))
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        directory = Path(name)
        ring = (options.nodes, options.transport)
        old = client_of(options.prefix, directory)
        rings = {"OpenAIS": (old, stack.enter_context(openais(options.prefix, *ring, directory)))}
        checkouts = {"aisexec": None} | ({"beside": options.beside.resolve()} if options.beside else {})
        for label, checkout in checkouts.items():
            run = stack.enter_context(aisexec(checkout, *ring, directory / label))
            rings[label] = (ais_client(), run)
        for _ in range(options.rounds):
            for service in options.services:
                for label, (program, run) in rings.items():
                    command = ["nice", "-n", str(CLIENT_NICE), str(program), service, SECONDS, WARMUP]
                    for line in run([*command, *SIZES[service]]).splitlines():
                        found = json.loads(line)
                        what = (service, found["call"], f"{found['ahead']} ahead", f"{found['size']} bytes")
                        rates[what][label].append(found["calls"] / found["seconds"])
    print("median calls per second; in brackets the ratio to OpenAIS")
    for what, of in rates.items():
        medians = {label: statistics.median(values) for label, values in of.items()}
        cells = [f"{label} {rate:.0f} ({rate / medians['OpenAIS']:.2f})" for label, rate in medians.items()]
        print(", ".join(what), *cells, sep="  ")


if __name__ == "__main__":
    main()
