"""A job's ack shares the journal's next commit, but waits no longer than DEFERRAL_MAX or a clean stop."""

from unittest.mock import Mock

import pytest

from aisexec.exit_limits import WRITE_TIMEOUT
from aisexec.node.executive import Executive
from aisexec.services.data.msg.persistence import Persistence
from aisexec.services.durable.engine import Durable
from aisexec.services.durable.writer import DEFERRAL_MAX, Writer
from aisexec_tools.sim.checkers.registry import ALL
from aisexec_tools.sim.plans.step import Step
from aisexec_tools.sim.services.kv.recorded import observed
from aisexec_tools.sim.services.msg.deliveries import deliveries
from tests.harness.shared.sim.kv_plans import TWO, client, each, simulate

WORKER = "1 use 1 50 msg\n1 msg.work 1 50 jobs 1 30 0\n"
ONE_JOB = TWO + "heal 8\n" + WORKER + "2 msg.put 1 50 1 20\n3 msg.take 1 50 1 0 ack\n"
LATER_WORKER = "9 use 2 51 msg\n9 msg.work 2 51 jobs 1 30 0\n10 msg.take 2 51 1 0 ack\n"
NODES = 1, 2


def durable_of(simulation, nodeid=1):
    return simulation.network.nodes[nodeid].executive.services[Durable.id]


def after_the_ack(simulation, delay, action):
    """Call `action` this long after both nodes have applied the first ack."""
    network = simulation.network

    def look():
        if all(durable_of(simulation, nodeid)._writer.unawaited for nodeid in NODES):
            network.later(delay, action)
        else:
            assert network.now < 4, "no ack was deferred"
            network.later(0.0002, look)

    network.later(3, look)


def do(simulation, *steps):
    for verb, *arguments in map(str.split, steps):
        simulation.conductor.do(Step(simulation.network.now, verb, tuple(arguments)))


def finished(simulation):
    result = simulation.run()
    simulation.network.end()
    assert not result.failed, result.crash or result.what
    for check in ALL:
        check(result.history)
    return result.history


@pytest.mark.parametrize(("delay", "delivered"), [(DEFERRAL_MAX / 2, 2), (DEFERRAL_MAX + 0.02, 1)])
def test_lone_ack_is_written_after_the_deferral(delay, delivered):
    simulation = simulate(ONE_JOB + each(5, "start", NODES) + LATER_WORKER)
    after_the_ack(simulation, delay, lambda: do(simulation, "unplug 1", "unplug 2"))
    assert len(list(deliveries(finished(simulation)))) == delivered


@pytest.mark.parametrize("latency", [0.0, 0.3])
def test_clean_stop_writes_an_ack(latency):
    simulation = simulate(ONE_JOB + each(4.9, "unplug", NODES) + each(5, "start", NODES) + LATER_WORKER)
    network, written = simulation.network, []

    def stop():
        for nodeid in NODES:
            network.nodes[nodeid].disk.latency = latency
        writers = [durable_of(simulation, nodeid)._writer for nodeid in NODES]
        ack = writers[0].unawaited
        do(simulation, "leave 1", "leave 2")
        network.later(1.5, lambda: written.extend(one._on_disk.position >= ack for one in writers))

    after_the_ack(simulation, 0.0, stop)
    assert len(list(deliveries(finished(simulation)))) == 1
    assert any(written), "both daemons have exited before their disks had the ack"


def test_clean_stop_writes_the_acks_that_arrive_while_it_waits(monkeypatch):
    plan = TWO + "heal 6\n" + WORKER + "2 msg.put 1 50 60 20\n3 msg.loop 1 50 60 0.004\n3.05 leave 1\n"
    exits, leave = [], Executive.leave

    def note_exit(executive, now):
        writer = executive.services[Durable.id]._writer
        exits.append((writer.unawaited, writer._on_disk.position, simulation.network.now))
        leave(executive, now)

    monkeypatch.setattr(Executive, "leave", note_exit)
    simulation = simulate(plan)
    finished(simulation)
    last_ack, on_disk, exited_at = exits[0]
    assert 0 < last_ack <= on_disk
    assert exited_at < 3.05 + WRITE_TIMEOUT / 10


def test_ack_is_written_when_the_ring_breaks(monkeypatch):
    simulation, is_written, stop = simulate(ONE_JOB), [], Writer.stop

    def note_stop(writer):
        if writer.unawaited:
            is_written.append(writer._on_disk.position >= writer.unawaited)
        stop(writer)

    monkeypatch.setattr(Writer, "stop", note_stop)
    monkeypatch.setattr("aisexec.services.durable.writer.DEFERRAL_MAX", 60)
    after_the_ack(simulation, 0.0, lambda: do(simulation, "crash 2"))
    finished(simulation)
    assert is_written == [True]


@pytest.mark.parametrize(
    ("is_awaited", "is_leaving", "steps"), [(False, False, 1), (True, False, 2), (False, True, 2)]
)
def test_only_acks_of_a_staying_node_wait_when_a_commit_ends(is_awaited, is_leaving, steps):
    context = Mock()
    writer = Writer(context, [], Mock(), Mock())
    writer._journal = Mock(batch_is_full=False, failure="", take_sweeps=list)
    writer.writes = writer.complete = True
    if is_leaving:
        writer.stop_deferring()
    writer.changed(1)
    next_step, on_done = context.write_journal.call_args.args
    next_step()
    writer.changed(2, is_awaited)
    writer.changed(3, is_awaited=False)
    on_done(None)
    assert context.write_journal.call_count == steps


def test_jobs_in_a_row_need_one_commit_each():
    jobs, begin, interval = 40, 3, DEFERRAL_MAX * 0.8
    plan = TWO + "heal 6\n" + WORKER + f"2 msg.loop 1 50 {jobs} 0\n"
    plan += "".join(f"{begin + job * interval:.4f} msg.put 1 50 1 20\n" for job in range(jobs))
    simulation, steps = simulate(plan), []
    for at in begin - 0.01, begin + 1:
        simulation.network.later(at, lambda: steps.append(durable_of(simulation, 2)._writer._steps_ended))
    assert len(list(deliveries(finished(simulation)))) == jobs
    assert steps[1] - steps[0] <= jobs + 2


def test_read_of_the_store_does_not_wait_for_the_deferral():
    simulation = simulate(ONE_JOB + client(1.5, 1, "put a 0"))
    after_the_ack(simulation, 0.0, lambda: do(simulation, "kv.burst 1 150 a 1"))
    call = observed(finished(simulation)).calls[-1]
    assert call.is_done
    assert call.ended - call.began < DEFERRAL_MAX * 0.8


def test_opening_a_queue_does_not_wait_for_the_deferral(monkeypatch):
    simulation, waits, wait = simulate(ONE_JOB + "1 use 2 52 msg\n"), [], Persistence.wait
    network = simulation.network

    def timed_wait(persistence, serial, answer):
        began = network.now
        wait(persistence, serial, lambda lost: (waits.append(network.now - began), answer(lost)))

    def open_queue():
        monkeypatch.setattr(Persistence, "wait", timed_wait)
        do(simulation, "msg.work 2 52 jobs 1 30 0")

    after_the_ack(simulation, 0.0, open_queue)
    finished(simulation)
    assert waits[0] < DEFERRAL_MAX / 2
