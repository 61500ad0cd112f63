"""No client sees a change of a durable checkpoint before all nodes have it, even without safe delivery."""

from __future__ import annotations

import pytest

from aisexec.services.data.ckpt import outbox
from aisexec.services.data.ckpt.engine import Ckpt
from aisexec.services.durable.engine import Durable
from aisexec_ipc import kv
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import ckpt
from aisexec_tools.sim.cluster import disk
from aisexec_tools.sim.cluster.clients import PROGRAMS
from aisexec_tools.sim.cluster.network import Fault
from aisexec_tools.sim.rehearsal import fixture
from aisexec_tools.sim.services.ckpt.program import CkptProgram
from tests.harness.config_file import section
from tests.harness.shared.sim import kv_servers
from tests.harness.shared.sim.kv_servers import Servers, StoreClient

CALLS = 40
LONG = 1000
"""The size of a change that does not reach the last node, whose line still carries the token."""

CHANGES = {
    "overwrite": lambda user: user.want_overwrite("a", 1, LONG),
    "write": lambda user: user.want_write("a", 0, 1, LONG),
    "store": lambda user: user.want_store("a", 1, LONG),
}


class User(CkptProgram):
    result = None
    """The error and the response of the last call, once that has been answered."""

    def answered(self, pending, error, answer):
        self.result = error, answer

    def begin_call(self, call):
        self.result = None
        call(self)
        self.recorder.nodes[self.incarnation[0]].carry_out()

    def finish_call(self):
        assert self.recorder.wait(lambda: self.result, 30.0)
        assert self.result[0] == CsError.OK
        return self.result[1]

    def run(self, call):
        self.begin_call(call)
        return self.finish_call()


def read(user):
    user.want_read("a")


def admit(cluster, nodeid):
    user = cluster.admit(cluster.nodes[nodeid], 5000, ckpt.SERVICE_NAME, User)
    user.run(lambda user: user.want_open("one", "end"))
    return user


@pytest.fixture
def start(monkeypatch):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)
    monkeypatch.setattr(fixture, "LATENCY", 0.00005)
    monkeypatch.setattr(disk, "SYNC_TIME", 0.0005)
    monkeypatch.setattr(kv_servers, "NAMES", tuple("abcde"))

    def start(count, guarantee="safe", openers=None):
        cluster = Servers(count, "", section("ckpt", {"durable": "*", "guarantee": guarantee}))
        users = {nodeid: admit(cluster, nodeid) for nodeid in openers or cluster.nodes}
        users[min(users)].run(lambda user: user.want_create("a", 20, "end"))
        return cluster, users

    return start


@pytest.fixture
def late_opens(monkeypatch):
    """Send each change as if the opens of the other programs had not been delivered to the writer yet."""
    monkeypatch.setattr(outbox, "is_shared", lambda checkpoint: False)


def lose_long_frames(cluster):
    cluster.faults.append(Fault(size_max=LONG // 2, target=max(cluster.nodes)))


def wait_for_commit(cluster):
    durable = cluster.nodes[1].executive.services[Durable.id]
    position = durable.position
    assert cluster.wait(lambda: durable.stored > position, 1.0)
    cluster.pass_time(0.02)


def size_on(cluster, nodeid):
    (checkpoint,) = cluster.nodes[nodeid].executive.services[Ckpt.id].registry.table
    return checkpoint.sections[b"a"].size


@pytest.mark.parametrize(("count", "rotations", "messages"), [(2, 2.2, 3.1), (3, 1.2, 3.1), (5, 2.2, 4.5)])
def test_write_takes_few_rotations_and_messages(start, count, rotations, messages):
    cluster, users = start(count, openers=[2])
    users[2].run(CHANGES["store"])
    stats = [node.executive.totem.stats for node in cluster.nodes.values()]
    tokens, frames = stats[0].orf_token_rx, sum(one.mcast_tx for one in stats)
    for _ in range(CALLS):
        users[2].run(lambda user: user.want_store("a", 1, 100))
        cluster.pass_time(0.0002)
    assert stats[0].orf_token_rx - tokens <= rotations * CALLS
    assert sum(one.mcast_tx for one in stats) - frames <= messages * CALLS


@pytest.mark.parametrize(("count", "change"), [(3, "overwrite"), (3, "write"), (3, "store"), (5, "store")])
def test_committed_change_is_hidden_while_a_node_lacks_it(start, late_opens, count, change):
    cluster, users = start(count)
    lose_long_frames(cluster)
    users[1].begin_call(CHANGES[change])
    wait_for_commit(cluster)
    users[2].begin_call(read)
    cluster.pass_time(0.02)
    assert (size_on(cluster, count), users[1].result, users[2].result) == (20, None, None)
    cluster.faults.clear()
    assert cluster.wait(lambda: users[1].result or users[2].result, 0.1)
    assert size_on(cluster, count) == LONG
    users[1].finish_call()
    assert users[count].run(read) == users[2].finish_call()


def test_waiting_calls_finish_when_that_node_has_left_the_ring(start, late_opens):
    cluster, users = start(3)
    lose_long_frames(cluster)
    users[1].begin_call(CHANGES["store"])
    wait_for_commit(cluster)
    users[2].begin_call(read)
    cluster.nodes[3].end("crash")
    assert cluster.wait(lambda: users[1].result or users[2].result, 30.0)
    assert 3 not in cluster.nodes[1].executive.services[Ckpt.id].context.members
    users[1].finish_call()
    assert len(users[2].finish_call()) > LONG


@pytest.mark.parametrize("change", ["overwrite", "write"])
@pytest.mark.parametrize("fault", [lose_long_frames, lambda cluster: cluster.nodes[3].end("crash")])
def test_change_of_a_shared_checkpoint_does_not_hold_up_reads_during_a_fault(start, fault, change):
    cluster, users = start(3)
    fault(cluster)
    users[1].begin_call(CHANGES[change])
    cluster.pass_time(0.01)
    began = cluster.now
    assert users[1].result is None
    assert len(users[2].run(read)) < LONG
    assert cluster.now - began < 0.05


@pytest.mark.parametrize("victim", [1, 3])
def test_old_change_can_be_read_during_a_ring_change(start, victim):
    cluster, users = start(3)
    users[1].run(CHANGES["store"])
    cluster.pass_time(0.1)
    cluster.nodes[victim].end("crash")
    service = cluster.nodes[2].executive.services[Ckpt.id]
    assert cluster.wait(lambda: service._outbox.transitional, 30.0)
    (checkpoint,) = service.registry.table
    assert not service._persistence.waits(checkpoint, users[2].client)


def test_answer_does_not_wait_for_the_last_disk(start, late_opens):
    cluster, users = start(3)
    cluster.nodes[3].disk.stall(5.0)
    for _ in range(3):
        began = cluster.now
        users[1].run(CHANGES["store"])
        users[2].run(read)
        assert cluster.now - began < 0.02


def test_guarantee_agreed_waits_only_for_the_commit(start):
    cluster, users = start(3, "agreed")
    lose_long_frames(cluster)
    users[1].run(CHANGES["store"])
    assert size_on(cluster, 3) == 20


def test_recovery_does_not_count_a_change_that_the_departed_node_lacks(start, late_opens, monkeypatch):
    cluster, users = start(3)
    lose_long_frames(cluster)
    users[1].begin_call(CHANGES["store"])
    wait_for_commit(cluster)
    service = cluster.nodes[1].executive.services[Ckpt.id]
    (_, mark), *_ = service._persistence.receipts.changes
    verdicts, on_configuration = [], Ckpt.on_configuration

    def ask_first(self, change):
        if self is service and change.transitional:
            verdicts.append(self.context.have_all_received(mark))
        on_configuration(self, change)

    monkeypatch.setattr(Ckpt, "on_configuration", ask_first)
    cluster.nodes[3].end("crash")
    users[1].finish_call()
    assert verdicts == [False]
