"""Run three nodes of aisexec, etcd, Redis or NATS JetStream for Python clients.

Needs root, Debian's etcd-server, redis-server and nats-server, and `pip install redis hiredis nats-py`.
Variables such as AISEXEC_ETCD and AISEXEC_REDIS_SERVER name other programs. etcd must be 3.5 or later. On
Debian 12, unpack Debian 13's etcd-server with `dpkg-deb -x`, and set AISEXEC_ETCD to its usr/bin/etcd.
"""

from __future__ import annotations

import contextlib
import dataclasses
import importlib.util
import os
import re
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import NamedTuple

from aisexec_tools.bench.figures import BenchError
from aisexec_tools.lab import Host, Network, command
from tests.bench.plan import BEFORE, ETCD, FLOOR, NATS, NODES, ON_KNET, OURS, PACEMAKER, PREVIOUS, REDIS
from tests.bench.ring import CLIENT_NICE, SUBNET
from tests.drop_in import debian
from tests.harness.cluster import Cluster, prefix
from tests.harness.config_file import Settings, encryption
from tests.harness.forking import AISCTL
from tests.harness.node import python_of
from tests.harness.wait import wait_until

ETCD_PORT, ETCD_PEER_PORT = 2379, 2380
NATS_PORT, NATS_PEER_PORT = 4222, 6222
REDIS_PORT = 6379
LOOPBACK = "127.0.0.1"
TIMEOUT = 60.0
ETCD_OLDEST = 3, 5
"""etcd 3.4 has only about a third of this version's rate for gets and transactions."""
_PREFER = f'[ ! -e /proc/self/autogroup ] || echo {CLIENT_NICE} > /proc/self/autogroup; exec "$@"'
NICE = ("setsid", "nice", "-n", str(CLIENT_NICE), "sh", "-c", _PREFER, "sh")
"""Command prefix for all processes except the aisexec daemons, which use real-time priority. See `prefer`."""
SETTINGS = Settings(totem={"token": 1000, "token_coefficient": 0}, extra="ckpt {\n    durable: bench\n}\n")


@dataclasses.dataclass(frozen=True)
class System:
    """A running cluster. `daemons` and `gateways` are process ids, in the order of the nodes.

    `checkout` provides aisexec's daemons and gateways, if this one does not. The clients are always ours.
    """

    kind: str
    network: Network
    daemons: Sequence[int]
    gateways: Sequence[int] = ()
    checkout: Path | None = None

    def address(self, node: int) -> str:
        """Return the address to which a client on a node connects."""
        if self.kind == OURS:
            return LOOPBACK
        # Redis accepts writes only on its primary.
        return self.network.hosts[1 if self.kind == REDIS else node].address


def _etcd(number: int, place: Path, hosts: Sequence[Host]) -> list[str]:
    own, peer = (f"http://{hosts[number - 1].address}:{port}" for port in (ETCD_PORT, ETCD_PEER_PORT))
    peers = (f"n{one}=http://{host.address}:{ETCD_PEER_PORT}" for one, host in enumerate(hosts, start=1))
    options = {
        "name": f"n{number}",
        "data-dir": place,
        "listen-client-urls": own,
        "advertise-client-urls": own,
        "listen-peer-urls": peer,
        "initial-advertise-peer-urls": peer,
        "initial-cluster": ",".join(peers),
    }
    return [f"--{name}={value}" for name, value in options.items()]


def _redis(number: int, place: Path, hosts: Sequence[Host]) -> list[str]:
    primary = [] if number == 1 else ["--replicaof", hosts[0].address, str(REDIS_PORT)]
    own = ["--bind", hosts[number - 1].address, "--port", str(REDIS_PORT), "--dir", str(place), "--save", ""]
    return [*own, "--protected-mode", "no", "--repl-diskless-sync-delay", "0", *primary]


def _nats(number: int, place: Path, hosts: Sequence[Host]) -> list[str]:
    address = hosts[number - 1].address
    routes = ",".join(f"nats://{one.address}:{NATS_PEER_PORT}" for one in hosts)
    own = ["-a", address, "-p", str(NATS_PORT), "-n", f"n{number}", "-js", "-sd", str(place)]
    here = f"nats://{address}:{NATS_PEER_PORT}"
    return [*own, "--cluster_name", "bench", "-cluster", here, "-routes", routes]


class Peer(NamedTuple):
    """Another system: its program, its Python client, a node's options, and what a node logs when ready."""

    program: str
    module: str
    options: Callable[[int, Path, Sequence[Host]], list[str]]
    ready: str

    def path(self) -> str | None:
        """Return the path of the program, or None if it is not installed."""
        variable = f"AISEXEC_{self.program.upper().replace('-', '_')}"
        return os.environ.get(variable) or shutil.which(self.program, path=f"{os.environ['PATH']}:/usr/sbin")


PEERS = {
    ETCD: Peer("etcd", "http.client", _etcd, "serving insecure client requests|serving client traffic"),
    REDIS: Peer("redis-server", "redis", _redis, "with replica .* succeeded|sync: Finished with success"),
    NATS: Peer("nats-server", "nats", _nats, "metadata leader"),
}


def etcd_version() -> tuple[int, ...]:
    """Return the numbers of etcd's version, or none if etcd is not installed."""
    path = PEERS[ETCD].path()
    found = path and re.search(r"etcd Version: (\d+)\.(\d+)\.(\d+)", command(path, "--version"))
    return tuple(map(int, found.groups())) if found else ()


def missing(kind: str) -> str:
    """Return what must be installed to measure a system, or "" if nothing is missing."""
    if kind in (OURS, BEFORE, PREVIOUS, *ON_KNET.values()):
        return ""
    if kind == PACEMAKER:
        return debian.missing()
    if kind == FLOOR:
        return "" if Path("/usr/include/intel-ipsec-mb.h").exists() else "libipsec-mb-dev"
    if PEERS[kind].path() is None:
        return f"the program {PEERS[kind].program}"
    if kind == ETCD and etcd_version() < ETCD_OLDEST:
        return "etcd 3.5 or later (see tests/bench/systems.py)"
    return "" if importlib.util.find_spec(PEERS[kind].module) else f"the Python module {PEERS[kind].module}"


def start(
    kind: str,
    directory: Path,
    *,
    defaults: bool = False,
    checkout: Path | None = None,
    single: bool = False,
    encrypted: bool = False,
) -> contextlib.AbstractContextManager[System]:
    """Run a cluster. With `defaults`, aisexec has the files of `aisctl init` instead of SETTINGS.

    With `single`, Redis has no replicas. With `encrypted`, aisexec uses encrypted knet.
    """
    if kind in PEERS:
        return _peer(kind, directory, single)
    settings = dataclasses.replace(SETTINGS, checkout=checkout)
    if encrypted or kind in ON_KNET.values():
        totem = {**settings.totem, **encryption(directory)}
        settings = dataclasses.replace(settings, transport="knet", totem=totem)
    return _aisexec(directory, defaults, settings)


@contextlib.contextmanager
def _peer(kind: str, directory: Path, single: bool) -> Iterator[System]:
    if lacking := missing(kind):
        raise BenchError(f"install {lacking} to measure {kind}")
    peer = PEERS[kind]._replace(ready="Ready to accept connections") if single else PEERS[kind]
    # The forked clients then need not import it one by one.
    importlib.import_module(peer.module)
    with contextlib.ExitStack() as stack:
        network = stack.enter_context(Network(prefix(), SUBNET))
        hosts = [network.add_host(number) for number in range(1, 2 if single else NODES + 1)]
        logs, pids = [directory / f"log{number}" for number in network.hosts], []
        for number, host in network.hosts.items():
            place = directory / str(number)
            place.mkdir(0o700)
            with logs[number - 1].open("wb") as log:
                words = host.enter([*NICE, peer.path(), *peer.options(number, place, hosts)])
                process = subprocess.Popen(words, stdout=log, stderr=log)
            stack.callback(process.wait)
            stack.callback(process.kill)
            pids.append(process.pid)
        wait_until(
            lambda: all(re.search(peer.ready, log.read_text()) for log in logs),
            TIMEOUT,
            lambda: f"{kind} is ready\n" + "\n".join(log.read_text()[-1000:] for log in logs),
        )
        yield System(kind, network, pids)


@contextlib.contextmanager
def _aisexec(directory: Path, defaults: bool, settings: Settings) -> Iterator[System]:
    with Cluster("a" * NODES, directory, settings) as cluster:
        if defaults:
            initialise(cluster, directory)
        for node in cluster.nodes.values():
            node.launch()
        cluster.wait_formed()
        pids = [node.pid for node in cluster.nodes.values()]
        yield System(OURS, cluster.network, pids, checkout=settings.checkout)


def initialise(cluster: Cluster, directory: Path) -> None:
    """Give each node the file that `aisctl init` writes, with its own key path, state directory and log."""
    path, key = directory / "corosync.conf", directory / "authkey"
    places = [f"COROSYNC_MAIN_CONFIG_FILE={path}", f"COROSYNC_TOTEM_AUTHKEY_FILE={key}"]
    nodes = [f"node{node.nodeid}={node.host.address}" for node in cluster.nodes.values()]
    command(*cluster[1].host.enter(["env", *places, f"STATE_DIRECTORY={directory}", AISCTL, "init", *nodes]))
    text = re.sub(r"(?ms)^logging \{.*?^\}\n", "", path.read_text())
    text = text.replace("totem {\n", f"totem {{\n    keyfile: {key}\n", 1)
    for node in cluster.nodes.values():
        own = re.findall(r"(?ms)^(?:system|logging) \{.*?^\}\n", node.configuration.read_text())
        node.configuration.write_text("".join([text, *own]))


@contextlib.contextmanager
def with_gateways(system: System) -> Iterator[System]:
    """Run a gateway on each node of aisexec. etcd has its own."""
    python = str(python_of(system.checkout)) if system.checkout else sys.executable
    words = [*NICE, python, "-m", "aisexec_tools.gateway", "--listen", f"http://{LOOPBACK}:{ETCD_PORT}"]
    with contextlib.ExitStack() as stack:
        processes = []
        for host in system.network.hosts.values() if system.kind == OURS else ():
            process = subprocess.Popen(host.enter(words), stdout=subprocess.PIPE, cwd=system.checkout)
            processes.append(stack.enter_context(process))
            stack.callback(processes[-1].kill)
        if not all(process.stdout.readline() for process in processes):
            raise BenchError("a gateway has ended")
        yield dataclasses.replace(system, gateways=[process.pid for process in processes])
