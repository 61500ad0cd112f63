"""A job's ack shares the journal's next commit, but waits no longer than DEFERRAL_MAX or a clean stop."""

import pytest

from aisexec.services.durable.engine import Durable
from aisexec.services.durable.writer import DEFERRAL_MAX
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
