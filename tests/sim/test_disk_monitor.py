"""A state directory that is full or hangs shows in every member's status, and once in its node's log."""

import pytest

from aisexec.services.base.machine import Writes
from aisexec.services.base.service import AnomalyError
from aisexec.services.disk import messages
from aisexec.services.disk.faults import HANG_CHECKS, Fault, FaultDetector, Kind
from aisexec.services.failover.amf.engine import Amf
from aisexec.services.ledger.storage import LEDGER_FILE
from aisexec_ipc.status.advice import Act, Advice, Step
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.machine import SimulatedMachine
from aisexec_tools.sim.cluster.run import Simulation
from aisexec_tools.sim.plans.plan import parse

DIRECTORY = "/var/lib/corosync"
HEAD = "seed 1\nnodes 1 2 3\nquorum provider=1\nheal 50\n"
START = "0 start 1\n0 start 2\n0 start 3\n"


class Run:
    """Plays a plan in which node 3's disk has a fault, and keeps every node's health at the given times."""

    def __init__(self, steps, fault, begin, end, times):
        simulation = Simulation(parse(HEAD + steps), trace=False)
        network = simulation.network
        self.nodes, self.health, self.log = network.nodes, {}, []
        self.nodes[3]._log = lambda subsystem, priority, text: self.log.append(text)
        network.later(begin, lambda: getattr(self.nodes[3].disk, fault)(end - begin))
        for time in times:
            network.later(time, lambda time=time: self._look(time))
        assert not simulation.run().what

    def _look(self, time):
        running = {nodeid: one.executive for nodeid, one in self.nodes.items() if one.up}
        self.health[time] = {n: one.services[Amf.id].health.cluster() for n, one in running.items()}

    def seen_by(self, time):
        """Return the nodes whose status names a disk."""
        health = self.health[time].items()
        return [n for n, one in health if any(": disk " in problem.summary for problem in one.problems)]

    @property
    def lines(self):
        return [text for text in self.log if text.startswith("Cannot write") or "writable again" in text]


@pytest.mark.parametrize(
    ("fault", "word", "error", "known_at"),
    [
        ("fill", "full", "No space left on device (28)", 12),
        ("stall", "hanging", "the disk has not completed a write for over 10 s", 22),
    ],
)
def test_idle_member_reports_its_disk_to_all_until_it_works_again(fault, word, error, known_at):
    run = Run(START, fault, 5, 35, (4, known_at, 34, 37.5))
    for time in 4, 37.5:
        assert [one.state for one in run.health[time].values()] == [Health.HEALTHY] * 3
    for health in *run.health[known_at].values(), *run.health[34].values():
        name, (problem,) = health.nodes[2].name, health.problems
        assert (health.state, health.summary) == (Health.DEGRADED, f"{name}: disk {word}")
        assert problem.reason == f"{name} cannot write to {DIRECTORY}: {error}."
        assert problem.advice == Advice.of(Step(Act.REPAIR_DISK, (name,), subject=DIRECTORY))
    assert [text.partition(". ")[0] for text in run.lines] == [
        f"Cannot write to {DIRECTORY}: {error}",
        "The state directory is writable again",
    ]


def test_ledger_file_is_written_soon_after_space_is_freed(monkeypatch):
    stored = {}

    def look(run, time):
        stored[time] = bool(run.nodes[3].disk.load(LEDGER_FILE)), run.nodes[3].disk.is_stored(LEDGER_FILE)

    monkeypatch.setattr(Run, "_look", look)
    Run(START.replace("0 start 3", "1 start 3"), "fill", 0.5, 30, (29.9, 31.1))
    assert stored == {29.9: (False, False), 31.1: (True, True)}


def test_failing_journal_is_named_and_logged_once(monkeypatch):
    monkeypatch.setattr(SimulatedMachine, "writes", lambda self: ())
    run = Run("keys ckpt.durable=*\n" + START, "fill", 0, 20, (10, 23))
    assert (run.seen_by(10), run.seen_by(23), len(run.lines)) == ([1, 2, 3], [], 2)
    assert f"cannot write to {DIRECTORY}/journal: No space" in run.health[10][1].problems[0].reason


def test_report_reaches_a_node_that_joins_and_ends_when_its_sender_leaves():
    run = Run(START + "15 crash 1\n20 start 1\n30 crash 3\n", "fill", 5, 45, (18, 25, 40))
    assert [run.seen_by(time) for time in run.health] == [[2, 3], [1, 2, 3], []]
    assert len(run.lines) == 1


def test_every_small_file_is_first_read_before_the_first_ring(monkeypatch):
    """The daemon keeps what it has read. A later first read could block its event loop."""
    first_read, simulation = {}, Simulation(parse(HEAD + START), trace=False)

    def load(self, name):
        first_read.setdefault(name, simulation.network.now)
        return self.disk.newest(name)

    monkeypatch.setattr(SimulatedMachine, "load", load)
    began = simulation.network.now
    assert not simulation.run().what
    assert len(first_read) >= 6
    assert set(first_read.values()) == {began}


def test_busy_disk_that_completes_writes_does_not_hang():
    detector = FaultDetector()
    checks = range(5 * HANG_CHECKS)
    assert not any(detector.check([("/d", Writes(check // HANG_CHECKS, True))]) for check in checks)


@pytest.mark.parametrize(
    ("error", "kind"), [("Disk quota exceeded (122)", Kind.FULL), ("Input/output error (5)", Kind.FAILING)]
)
def test_error_decides_the_kind(error, kind):
    fault = FaultDetector().check([("/a", Writes()), ("/b\n", Writes(1, False, error))])
    assert fault == Fault(kind, "/b?", error) == messages.decode(messages.encode(fault))


@pytest.mark.parametrize("body", [b"\x09a\0b", b"\x01a", b"\x01\xff\0b"])
def test_malformed_report_is_an_anomaly(body):
    with pytest.raises(AnomalyError):
        messages.decode(messages.encode(None) + body)
