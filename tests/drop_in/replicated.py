"""A replicated database on Debian machines, under a writer that records each acknowledged row."""

import itertools
import math
import signal
import subprocess
import sys
import time
from abc import ABC, abstractmethod
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager

import pytest

from tests.drop_in import debian, writer
from tests.drop_in.deb import package_for
from tests.drop_in.year.servers import TIMEOUT, Servers
from tests.failover import outlets
from tests.harness.faults import Faults
from tests.harness.reader import NUMBERS, init_cluster, with_fencing
from tests.harness.wait import wait_until

STALE = "out of date"
"""The status says this of a stale replica."""


def at_once(action, names):
    with ThreadPoolExecutor(len(names)) as pool:
        list(pool.map(action, names))


class Writer:
    """Runs writer.py on a host that is not a node."""

    def __init__(self, host, file):
        self._host = host
        self._file = file
        self._first_rows = itertools.count(0, writer.ROWS_MAX)
        self._process = None
        self._given_up = set()
        file.touch()

    def start(self, kind, address, *login):
        if self._process is None:
            self._target = kind, address, login
            with self._file.open("a") as output:
                self._process = subprocess.Popen(self._command(next(self._first_rows)), stdout=output)

    def _command(self, job):
        kind, address, login = self._target
        return self._host.enter([sys.executable, "-I", writer.__file__, kind, address, str(job), *login])

    @contextmanager
    def full_pool(self):
        """Take all of the server's other connections meanwhile."""
        with subprocess.Popen(self._command("pool"), stdout=subprocess.PIPE) as pool:
            try:
                assert int(pool.stdout.readline()) > 0
                yield
            finally:
                pool.kill()

    @contextmanager
    def paused(self):
        """Keep the writer from giving up its connection while the server does not answer."""
        self._process.send_signal(signal.SIGSTOP)
        try:
            yield
        finally:
            self._process.send_signal(signal.SIGCONT)

    def stop(self):
        if self._process is not None:
            self._process.kill()
            self._process.wait()
            self._process = None

    def times(self):
        """Return the time of each acknowledgement by its row."""
        lines = self._file.read_text().split("\n")[:-1]
        return {int(row): float(when) for row, when in map(str.split, lines)}

    def acknowledged(self):
        return set(self.times()) - self._given_up

    def give_up(self, rows):
        """Stop expecting rows whose loss the manual allows."""
        self._given_up |= rows

    def longest_pause(self, since):
        times = [since, *(when for when in self.times().values() if when > since)]
        return max(later - earlier for earlier, later in itertools.pairwise(times))


class Replicated(ABC):
    """A cluster with fencing whose nodes all run the service db."""

    kind: str
    """The name of the agent, and of the kind of machine."""
    port: int
    pid_file: str
    server_evidence: str
    """A script that shows the state of the server."""
    address: str
    """The virtual IP."""
    is_synchronous = False
    """True if a crash of the primary may lose no acknowledged row."""
    timeout = 90.0
    """The seconds after which a wait fails."""

    def __init__(self, servers, writer):
        self.servers = servers
        self.nodes = list(servers.machines)
        self.writer = writer
        self.killed_at = dict.fromkeys(self.nodes, -math.inf)
        self._in_standby = set()

    @classmethod
    @contextmanager
    def running_on(cls, directory, nodes, release="12", package=None, **options):
        """Provide the database on new machines. `package` replaces the package under test."""
        if reason := debian.missing():
            pytest.skip(reason)
        with ExitStack() as undo:
            servers = Servers(directory, package_for(release), cls.kind, undo, release=release, names=nodes)
            client = Writer(servers.network.add_host(NUMBERS["witness"]), directory / "acknowledged")
            undo.callback(client.stop)
            database = cls(servers, client)
            at_once(lambda name: servers.install(name, package), nodes)
            init_cluster(servers.machines, edit=lambda old: with_fencing(old, outlets.NAME))
            database.run_everywhere("systemctl enable --now corosync")
            database.set_up(**options)
            database.settle()
            yield database

    @abstractmethod
    def set_up(self):
        """Follow the manual, in a running cluster."""

    @abstractmethod
    def rows(self, name):
        """Return the rows on a node, or none if its server does not answer."""

    def run_everywhere(self, script):
        at_once(lambda name: self.servers[name].run(script, TIMEOUT), self.servers.running())

    def aisctl(self, arguments):
        """Return the exit status and the output of a command on the first running node."""
        return self.servers[self.servers.running()[0]].call(f"aisctl {arguments}", TIMEOUT)

    def order(self, arguments):
        """Run a command that must succeed, and return its output."""
        status, output = self.aisctl(arguments)
        assert status == 0, f"aisctl {arguments}: {status}\n{output}\n{self.evidence()}"
        return output

    def wait(self, condition):
        return wait_until(condition, self.timeout, self.evidence)

    def await_status(self, *texts):
        """Wait until the status has all these texts, and return it."""

        def status():
            output = self.aisctl("status")[1]
            return all(text in output for text in texts) and output

        found = self.wait(status)
        print(found)
        return found

    def await_health(self):
        self.wait(lambda: self.aisctl("status")[0] == 0)

    def evidence(self):
        script = f"""set +e
            {self.server_evidence}
            journalctl --no-pager -t aisexec | grep -F '[AMF' | tail -12
        """
        running = self.servers.running()
        cluster = "set +e; aisctl status; aisctl service show db; aisctl service history db | tail -20"
        parts = [self.servers[name].call(cluster)[1] for name in running[:1]]
        parts += [f"--- {name}\n{self.servers[name].call(script)[1]}" for name in running]
        return "\n".join(parts)

    def with_address(self):
        return [name for name in self.servers.running() if self.address in self.servers[name].host.ip("a")]

    def primary(self):
        """Wait until a node has the virtual IP, and return its name."""
        (primary,) = self.wait(self.with_address)
        return primary

    def replicas(self):
        primary = self.primary()
        return [name for name in self.servers.running() if name != primary]

    def await_writes(self, count=10):
        wanted = len(self.writer.acknowledged()) + count
        self.wait(lambda: len(self.writer.acknowledged()) >= wanted)

    def await_replication(self):
        """Wait until the replicas have the rows that have been acknowledged so far."""
        acknowledged = self.writer.acknowledged()
        self.wait(lambda: all(acknowledged <= self.rows(name) for name in self.replicas()))

    def assert_no_row_is_lost(self, event):
        primary = self.primary()
        acknowledged = self.writer.acknowledged()
        lost = acknowledged - self.rows(primary)
        print(time.strftime("%X"), f"{event}: {primary} lacks {len(lost)} of {len(acknowledged)} rows")
        assert not lost, f"{len(lost)} rows are lost\n{self.evidence()}"

    def settle(self):
        """Undo all faults, and wait until the service is healthy and every node has every row."""
        for name in self.nodes:
            self._faults(name).clear()
            if name not in self.servers.running():
                self.servers.switch_on(name)
        self.writer.start(self.kind, self.address)
        self.await_writes()
        while self._in_standby:
            command = f"node unstandby {self._in_standby.pop()}"
            self.wait(lambda command=command: self.aisctl(command)[0] == 0)
        self.await_replication()
        self.await_health()
        self.assert_no_row_is_lost("healthy")

    def _faults(self, name):
        return Faults(self.servers[name].host, {})

    def block_port(self, name):
        """Keep a node from reaching the other servers. That outlasts a reboot."""
        faults = self._faults(name)
        faults.stalled_port = self.port
        faults.apply()

    def assert_refused(self, arguments):
        """Assert that a command fails, and that the primary keeps serving. Return the output."""
        primary = self.primary()
        status, output = self.aisctl(arguments)
        print(f"aisctl {arguments}: {status}\n{output}")
        assert status != 0, self.evidence()
        self.await_writes()
        assert self.primary() == primary, self.evidence()
        assert "standby" not in self.aisctl("node list")[1], "the command has left a standby behind"
        self.assert_no_row_is_lost(arguments)
        return output

    def attempt(self, arguments):
        """Run a move or a standby that may be refused, and assert that it loses no row either way."""
        status, output = self.aisctl(arguments)
        print(f"aisctl {arguments}: {status}\n{output}")
        if status == 0 and arguments.startswith("node standby"):
            self._in_standby.add(arguments.split()[2])
        self.await_writes()
        self.assert_no_row_is_lost(arguments)

    # Each of these takes the service from a node.

    def move(self, name):
        """The target is the next node."""
        target = self.nodes[(self.nodes.index(name) + 1) % len(self.nodes)]
        print(self.order(f"service move db {target}"))
        assert self.primary() == target

    def standby(self, name):
        self._in_standby.add(name)
        print(self.order(f"node standby {name}"))

    def shut_down(self, name):
        self.servers.shut_down(name)

    def cut_power(self, name):
        self.servers.cut_power(name)

    def kill(self, name):
        """Clear earlier failures first, so that the crashes of several tests do not exhaust a node."""
        self.order("service clear db")
        self.killed_at[name] = time.monotonic()
        self.servers[name].run(f"kill -KILL $(cat {self.pid_file})")

    def lose_primary(self, event):
        """Call the method `event` for the primary's node. Return the pause of the writes, in seconds."""
        old, began = self.primary(), time.monotonic()
        getattr(self, event)(old)
        self.await_writes()
        pause = self.writer.longest_pause(began)
        self.assert_no_row_is_lost(f"{event} of {old}, with a pause of {pause:.1f} s")
        return pause


PLANNED = ("move", "standby")
EVENTS = (*PLANNED, "shut_down", "cut_power", "kill")
"""The arguments of `lose_primary`."""


class SharedCluster:
    """The tests of a subclass run on one cluster, which is healthy before and after each of them.

    A test that fails costs the cluster, so that the next one does not fail for the same cause.
    """

    database_class: type[Replicated]
    nodes: tuple[str, ...]
    release = "12"

    @pytest.fixture(scope="class")
    @classmethod
    def kept(cls):
        with ExitStack() as undo:
            yield undo, []

    @pytest.fixture
    def database(self, kept, request, tmp_path):
        undo, databases = kept
        if not databases:
            new = self.database_class.running_on(tmp_path, self.nodes, self.release)
            databases.append(undo.enter_context(new))
        database = databases.pop()
        failures = request.session.testsfailed
        try:
            yield database
            if request.session.testsfailed == failures:
                database.settle()
                databases.append(database)
        finally:
            if not databases:
                undo.close()
