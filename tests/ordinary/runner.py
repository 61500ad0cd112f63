"""Plays programs through a scenario. They share three real nodes and one disturbance."""

import json
import subprocess
import sys
import time
from pathlib import Path
from typing import NamedTuple

from tests.harness.cluster import Cluster
from tests.harness.config_file import TOTEM, Settings
from tests.harness.node import ROOT, TIMEOUT
from tests.harness.wait import wait_until
from tests.ordinary import judge
from tests.ordinary.builds import Build
from tests.ordinary.catalogue import PROGRAMS
from tests.ordinary.facts import History, Outage
from tests.ordinary.programs.world import DATABASE_DOWN, DISTURBED_NODE

LAUNCHER = Path(__file__).with_name("launcher.py")
NODES = (DISTURBED_NODE, 3, 1)
"""The order in which the nodes' programs start, and the daemons restart. The first node gets the leaders."""

MIXED_NODE = 3

CALM = 1.5
"""The seconds of normal work before and after a disturbance."""

CUT = 13.0
"""The length of a cut in seconds. It outlasts the lease and the shortened timeout of a connection."""

RELOADED_TOKEN = 10_000
"""The token timeout in milliseconds after a reload. The lease and the hold time grow with it."""

SETTLE_TIMEOUT = 18.0
"""A program that makes no progress for this many seconds is judged as it is. The shortened wait of a job in
its third delivery is 16 s."""

BURST_TIMEOUT = 3.0
"""The next timed burst begins when the earlier programs have made no progress for this many seconds."""

SETTLING_MAX = 90.0
READY_TIMEOUT = 40.0
POLL = 0.5

RIGHT = "right"
WRONG = "WRONG"
NOT_AVAILABLE = "not available"


class Verdict(NamedTuple):
    word: str
    faults: tuple[judge.Fault, ...] = ()


class Progress(NamedTuple):
    faults: list[judge.Fault]
    since: float


def play(
    scenario: str, names: list[str], daemon: Build, library: Build, directory: Path, is_mixed: bool = False
) -> dict[str, Verdict]:
    """Return the verdict on each program. The facts and all logs stay in `directory`.

    In a mixed ring, `MIXED_NODE` runs the previous release's daemon.
    """
    available = [name for name in names if library.has(PROGRAMS[name].needs)]
    verdicts = dict.fromkeys(names, Verdict(NOT_AVAILABLE))
    quiet = [name for name in available if scenario == "reload" and PROGRAMS[name].is_quiet]
    others = [name for name in available if name not in quiet]
    for group, place in ((others, directory), (quiet, directory / "quiet")):
        if group:
            settings = Settings(totem=dict(TOTEM), checkout=daemon.checkout)
            with Cluster("aaa", place / "nodes", settings) as cluster:
                if is_mixed:
                    cluster[MIXED_NODE].install(Build.named("previous").checkout)
                cluster.start()
                verdicts |= Run(scenario, group, cluster, library, place).play()
    return verdicts


class Run:
    """One scenario on a running cluster."""

    def __init__(self, scenario, names, cluster, library, directory):
        self.scenario = scenario
        self.names = names
        self.cluster = cluster
        self.library = library
        self.directory = directory
        self.outages = []
        self._progress = {}
        self._histories = {
            name: History(scenario, self.outages, has_short_timeout=PROGRAMS[name].has_short_timeout)
            for name in names
        }
        for name in names:
            (directory / name).mkdir()
            (directory / name / "facts").touch()

    def play(self):
        launchers = []
        for nodeid in NODES:
            launchers.append(self._launch(nodeid))
            if nodeid == DISTURBED_NODE:
                self._wait_ready([nodeid], launchers)
        self._wait_ready(NODES, launchers)
        SCENARIOS[self.scenario](self)
        self.settle(self.names, SETTLE_TIMEOUT)
        time.sleep(CALM)  # A needless repetition comes after the last result.
        self.settle(self.names, SETTLE_TIMEOUT)
        for launcher in launchers:
            launcher.terminate()
        for launcher in launchers:
            assert launcher.wait(TIMEOUT) == 0, f"a launcher has failed; see {self.directory}"
        (self.directory / "outages").write_text("".join(f"{outage}\n" for outage in self.outages))
        faults = {name: tuple(self._faults(name)) for name in self.names}
        return {name: Verdict(WRONG if found else RIGHT, found) for name, found in faults.items()}

    def _history(self, name):
        self._histories[name].read(self.directory / name / "facts")
        return self._histories[name]

    def _faults(self, name):
        return judge.judge(self._history(name), PROGRAMS[name].checks)

    def _roles_on(self, nodeid):
        return [
            (name, role)
            for name in self.names
            for role, nodes in PROGRAMS[name].roles.items()
            if nodeid in nodes
        ]

    def _launch(self, nodeid):
        processes = [self._process(name, role, nodeid) for name, role in self._roles_on(nodeid)]
        plan = self.directory / f"plan{nodeid}.json"
        plan.write_text(json.dumps({"library": str(self.library.checkout or ROOT), "processes": processes}))
        with (self.directory / f"launcher{nodeid}.log").open("w") as log:
            command = [self.library.python, "-P", LAUNCHER, plan]
            return self.cluster[nodeid].popen(command, stdout=log, stderr=subprocess.STDOUT)

    def _process(self, name, role, nodeid):
        program = PROGRAMS[name]
        is_burst = self.scenario == "burst"
        return {
            "program": name,
            "role": role,
            "executable": self.library.executable(name, self.directory),
            "directory": str(self.directory / name),
            "is_timed": is_burst and program.is_timed,
            "environment": {
                "ORDINARY_PROCESS": f"{role}@{nodeid}",
                "ORDINARY_SCENARIO": self.scenario,
                "ORDINARY_COUNT": str(program.burst if is_burst else program.count),
            },
        }

    def _wait_ready(self, nodeids, launchers):
        """Wait until each process is ready or has failed. The judge reports one that does neither."""
        wanted = [(name, f"{role}@{nodeid}") for nodeid in nodeids for name, role in self._roles_on(nodeid)]
        end = time.monotonic() + READY_TIMEOUT
        while wanted and time.monotonic() < end:
            time.sleep(POLL / 5)
            assert all(each.poll() is None for each in launchers), (
                f"a launcher has failed; see {self.directory}"
            )
            wanted = [
                (name, process)
                for name, process in wanted
                if process not in self._history(name).by_process("ready", "exit")
            ]

    def go(self, names):
        """Let the customers arrive."""
        now = time.monotonic()
        for name in names:
            partial = self.directory / name / "go.partial"
            partial.write_text(str(now))
            partial.rename(partial.with_suffix(""))

    def stop(self, names):
        """Let the customers leave."""
        for name in names:
            self._histories[name].stopped = time.monotonic()
            (self.directory / name / "stop").touch()

    def settle(self, names, patience):
        """Wait until each program has finished its work, or has made no progress for `patience` seconds."""
        end = time.monotonic() + SETTLING_MAX
        while names and time.monotonic() < end:
            time.sleep(POLL)
            names = [name for name in names if not self._is_settled(name, patience)]

    def _is_settled(self, name, patience):
        faults = self._faults(name)
        # The reasons contain counts, so they change while a program makes progress.
        if name not in self._progress or self._progress[name].faults != faults:
            self._progress[name] = Progress(faults, time.monotonic())
        if not faults or any(fault.kind not in judge.CURABLE for fault in faults):
            return True
        return time.monotonic() > self._progress[name].since + patience

    def wait_serving(self, nodeid):
        """Wait until the node is in the ring, and has synchronised its services."""
        self.cluster.wait_formed()
        log = self.cluster[nodeid].log
        wait_until(
            lambda: "Completed service synchronization" in log.text(self.cluster[nodeid].started_at),
            TIMEOUT,
            f"node {nodeid} serves",
        )


def burst(run):
    """The customers send their requests as fast as the programs take them."""
    timed = [name for name in run.names if PROGRAMS[name].is_timed]
    others = [name for name in run.names if name not in timed]
    for names in (others, *([name] for name in timed)):
        run.go(names)
        run.stop(names)
        run.settle(names, BURST_TIMEOUT)


def dependency(run):
    """The programs' database is down for three seconds, and fails once more at the last request."""
    run.go(run.names)
    time.sleep(DATABASE_DOWN[1] + CALM)
    run.stop(run.names)


def restart(run):
    """Each daemon in turn is stopped cleanly and started again, as in an upgrade."""
    run.go(run.names)
    for nodeid in NODES:
        time.sleep(CALM)
        begin = time.monotonic()
        run.cluster[nodeid].stop()
        run.cluster[nodeid].start()
        run.wait_serving(nodeid)
        run.outages.append(Outage(nodeid, begin, time.monotonic()))
    time.sleep(CALM)
    run.stop(run.names)


def cut(run):
    """One node is cut off from the others, and returns."""
    run.go(run.names)
    time.sleep(CALM)
    begin = time.monotonic()
    run.cluster.partition([DISTURBED_NODE], set(NODES) - {DISTURBED_NODE})
    time.sleep(CUT)
    run.cluster.heal()
    run.wait_serving(DISTURBED_NODE)
    run.outages.append(Outage(DISTURBED_NODE, begin, time.monotonic()))
    time.sleep(CALM)
    run.stop(run.names)


def reload(run):
    """The operator raises the token timeout on the running cluster."""
    run.go(run.names)
    time.sleep(CALM)
    for node in run.cluster.nodes.values():
        text = node.configuration.read_text()
        node.configuration.write_text(
            text.replace(f"token: {TOTEM['token']}\n", f"token: {RELOADED_TOKEN}\n")
        )
    node = run.cluster[DISTURBED_NODE]
    node.run([sys.executable, "-m", "aisexec_tools.corosync.cfgtool", "-R"])
    query = [sys.executable, "-m", "aisexec_tools.corosync.cmapctl", "-g", "runtime.config.totem.token"]
    wait_until(lambda: node.run(query).split()[-1] == str(RELOADED_TOKEN), TIMEOUT, "the new timeout applies")
    time.sleep(CALM)
    run.stop(run.names)


SCENARIOS = {scenario.__name__: scenario for scenario in (burst, dependency, restart, cut, reload)}
