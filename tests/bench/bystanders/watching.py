"""Runs a heavy program beside bystanders, and measures each of its phases.

The nodes have the files of `aisctl init`. One bystander on node 2 holds a lock and a lease of 10 s, and
writes to a checkpoint in memory. Another renews such a lease through node 1's gateway. Both put a small value
every 20 ms, and node 2 runs a service. Node 3 is the one that restarts, is cut off, or has a full disk.

The longest step is the longest handler or garbage collection on nodes 1 and 2. It is an upper bound, unless
no earlier phase had a longer one. The pause is the longest write to the checkpoint, which waits for no disk.
Losses are the bystanders' failed calls, and their lost locks and leases. New rings include those that the
phase itself needs.
"""

import multiprocessing
import os
import signal
import tempfile
import time
import traceback
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

import libais
from aisexec_ipc.state_keys import CATCHING_UP_KEY, DISK_KEY
from aisexec_tools.bench.figures import BenchError
from libais import cmap
from libais.errors import CsException, NotExistError
from tests.bench import systems
from tests.bench.bystanders import loads
from tests.bench.plan import OURS
from tests.bench.store_capacity import POLL, map_of, memory, repeating
from tests.gateway.clients import JsonClient
from tests.gateway.random_calls import b64
from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.full_store import TIMEOUT
from tests.harness.inside import inside
from tests.harness.small_disk import SmallDisk
from tests.harness.wait import wait_until

TTL = 10
PUT_INTERVAL = 0.02
IDLE_SHARE, IDLE_SAMPLE = 0.2, 0.5
"""A phase is over when the first daemon has used less than this share of a core for this many seconds."""
GAP = "stats.loop.gap_us_"
DISK_BYTES = 2 << 30


class Bystanders:
    """One holds a lock and a lease on node 2. The other holds a lease behind node 1's gateway. Both put."""

    def __init__(self, cluster, stack):
        self._cluster, self._longest, self._losses = cluster, {}, 0
        with inside(cluster[2]):
            connection = stack.enter_context(libais.connect())
            self._held = connection.lock("bystander", TIMEOUT), connection.kv.lease(TTL, timeout=TIMEOUT)
        put = self._timed("put", lambda: connection.kv.put("bystander", b"", timeout=TIMEOUT))
        stack.enter_context(repeating(put, PUT_INTERVAL))
        with inside(cluster[2]):
            in_memory = connection.settings("bystander", durable=False, timeout=TIMEOUT)
        write = self._timed("pause", lambda: in_memory.update(key=b"value"))
        stack.enter_context(repeating(write, PUT_INTERVAL))
        self._clients = {}
        stack.callback(lambda: [client.close() for client in self._clients.values()])
        lease = {"ID": self._ask("lease/grant", {"TTL": TTL})["ID"]}
        put = self._timed("gateway_put", lambda: self._ask("kv/put", {"key": b64(b"bystander")})["header"])
        stack.enter_context(repeating(put, PUT_INTERVAL))
        renew = self._timed("gateway_renewal", lambda: self._ask("lease/keepalive", lease)["TTL"])
        stack.enter_context(repeating(renew, 5 * PUT_INTERVAL))

    def _ask(self, path, request):
        try:
            if path not in self._clients:
                with inside(self._cluster[1]):
                    self._clients[path] = JsonClient(loads.GATEWAY)
            return self._clients[path].call(path, request)
        except OSError:
            with suppress(KeyError):
                self._clients.pop(path).close()
            raise

    def _timed(self, name, call):
        def timed():
            began = time.monotonic()
            try:
                call()
            except (CsException, KeyError, OSError):
                self._losses += 1
            self._longest[name] = max(self._longest.get(name, 0.0), time.monotonic() - began)

        return timed

    def take_figures(self):
        """Return the longest calls since the last time, and count failed calls, locks and leases."""
        longest, losses, self._longest, self._losses = self._longest, self._losses, {}, 0
        return {**longest, "losses": losses + sum(held.lost for held in self._held)}


class Service:
    """A program that the cluster runs on node 2, and that notes its process id at each start."""

    def __init__(self, cluster, directory):
        self._pids, script = directory / "pids", directory / "service"
        self._pids.touch()
        script.write_text(f"echo $$ >> {self._pids}\nexec sleep infinity\n")
        for node in cluster.nodes.values():
            text = f"service bystander {{\nrun = /bin/sh {script}\nnodes = node2 node1\n}}\n"
            (node.directory / "amf.conf").write_text(text)
        self._stops = 0

    def wait_until_started(self):
        wait_until(self._pids.read_text, TIMEOUT, "the service runs")

    def take_figures(self):
        before = self._stops
        self._stops = sum(not Path("/proc", pid).exists() for pid in self._pids.read_text().split())
        return {"stops": self._stops - before}


class Daemons:
    """Reads the statistics of the nodes. Only node 3 ever restarts."""

    def __init__(self, cluster):
        self._nodes = cluster[1], cluster[2], cluster[3]
        self._before = [self._statistics(node) for node in self._nodes]

    @staticmethod
    def _statistics(node):
        with map_of(node, cmap.Map.STATS) as stats:
            keys = [*(entry.key for entry in stats.iteration(GAP)), "stats.srp.operational_entered"]
            return {"pid": node.pid, **{key.removeprefix(GAP): stats.get(key).plain for key in keys}}

    def wait_until_idle(self):
        def used():
            return int(Path(f"/proc/{self._nodes[0].pid}/schedstat").read_text().split()[0]) / 1e9

        def is_idle():
            before = used()
            time.sleep(IDLE_SAMPLE)
            return used() - before < IDLE_SHARE * IDLE_SAMPLE

        wait_until(is_idle, TIMEOUT, "the daemon has finished its work")

    def take_figures(self):
        """`step` is an upper bound unless it is the longest so far, because a maximum cannot be reset."""
        before, self._before = self._before, [self._statistics(node) for node in self._nodes]
        steps = []
        for earlier, new in zip(before, self._before, strict=True):
            old = earlier if earlier["pid"] == new["pid"] else {}
            longest = max(new.get("longest.slow_handler", 0), new.get("longest.collection", 0))
            grown = [key[len("below_") :] for key in new if "below_" in key and new[key] > old.get(key, 0)]
            steps.append(min(longest, max(int(bound) if bound.isdigit() else longest for bound in grown)))
        rings = self._before[0]["stats.srp.operational_entered"] - before[0]["stats.srp.operational_entered"]
        figures = {"step": max(steps[:2]) / 1e6, "third_step": steps[2] / 1e6, "rings": rings}
        return {**figures, "megabytes": memory(self._nodes[1].pid), "load": os.getloadavg()[0]}


def _run_load(node, load, share, pipe):
    pipe.recv()
    try:
        with inside(node):
            for phase in load(share):
                pipe.send(phase)
                pipe.recv()
    except Exception:
        pipe.send(BenchError(traceback.format_exc(limit=-3)))
    else:
        pipe.send(None)


@contextmanager
def _forked(node, load, share):
    """Yield a pipe to the program, which does one phase for each message. Fork before there are threads."""
    pipe, theirs = multiprocessing.Pipe()
    process = multiprocessing.get_context("fork").Process(target=_run_load, args=(node, load, share, theirs))
    process.start()
    theirs.close()
    try:
        with closing(pipe):
            yield pipe
    finally:
        process.kill()
        process.join()


def _text(node, key):
    with map_of(node) as keys, suppress(NotExistError):
        return keys.get(key).plain
    return ""


def _wait_until_current(cluster, node):
    def is_current():
        return not (_text(node, CATCHING_UP_KEY) or _text(node, DISK_KEY))

    cluster.wait_formed(timeout=TIMEOUT)
    wait_until(is_current, TIMEOUT, f"{node} catches up", POLL)


def _do_phase(phase, cluster, disk):
    """Do what a load leaves to its caller."""
    node = cluster[3]
    match phase:
        case loads.NODE_RETURNS:
            node.signal(signal.SIGRTMIN)
            node.wait()
            node.launch()
            _wait_until_current(cluster, node)
        case loads.NODE_IS_CUT_OFF:
            cluster.partition((1, 2), (3,))
            cluster.wait_formed((1, 2), TIMEOUT)
            cluster.wait_formed((3,), TIMEOUT)
        case loads.PARTITIONS_MERGE:
            cluster.heal()
            _wait_until_current(cluster, node)
        case loads.DISK_FILLS:
            disk.leave_room(0)
        case loads.DISK_HAS_ROOM:
            assert _text(node, DISK_KEY), "the journal has not failed"
            disk.leave_room(DISK_BYTES)
            _wait_until_current(cluster, node)


def measure(checkout, load, share):
    """Yield the name and the figures of each phase. Raises BenchError if the heavy program fails."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp")))
        cluster = stack.enter_context(Cluster("aaa", directory, Settings(checkout=checkout)))
        systems.initialise(cluster, directory)
        service = Service(cluster, directory)
        disk = SmallDisk(cluster[3], DISK_BYTES) if load is loads.full_disk else None
        for node in cluster.nodes.values():
            node.launch()
        cluster.wait_formed(timeout=TIMEOUT)
        service.wait_until_started()
        system = systems.System(OURS, cluster.network, (), checkout=checkout)
        stack.enter_context(systems.with_gateways(system))
        program = stack.enter_context(_forked(cluster[1], load, share))
        bystanders, daemons = Bystanders(cluster, stack), Daemons(cluster)
        while True:
            began = time.monotonic()
            program.send(None)
            if (phase := program.recv()) is None:
                return
            _do_phase(phase, cluster, disk)
            figures = {"seconds": time.monotonic() - began}
            daemons.wait_until_idle()
            figures |= daemons.take_figures() | bystanders.take_figures() | service.take_figures()
            yield "fails" if isinstance(phase, BenchError) else phase, figures
            if isinstance(phase, BenchError):
                raise phase
