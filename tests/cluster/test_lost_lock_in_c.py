"""On real nodes, a C thread that has lost a lock changes no checkpoint."""

import subprocess

import pytest

from aisexec_ipc.errors import CsError
from libais import linking
from tests.conftest import need, variant
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.node import ROOT
from tests.harness.released import released
from tests.harness.shared.cluster.lck import PROVIDER, take_away, wait_for

pytestmark = pytest.mark.tier("ci")

CHANGES = [
    "add 1", "long write", "overwrite", "long overwrite", "create", "long create", "generate", "delete",
    "expire", "unlink",
]  # fmt: skip
OK, REFUSED = CsError.OK, CsError.FAILED_OPERATION


@pytest.fixture(scope="module")
def executable(tmp_path_factory):
    need("gcc")
    path = tmp_path_factory.mktemp("c") / "lost_lock"
    options = ["-Wall", "-Werror", "-pthread", *linking.cflags(), *linking.libs()]
    subprocess.run(["gcc", ROOT / "tests/c/lost_lock.c", "-o", path, *options], check=True)
    return path


class Program:
    def __init__(self, node, executable):
        self._process = node.popen([executable], stdin=subprocess.PIPE)
        self.insist("open lock", "open checkpoint")

    def __call__(self, call):
        print(call, file=self._process.stdin, flush=True)
        return int(self._process.stdout.readline())

    def insist(self, *calls):
        for call in calls:
            assert self.retry(call) == OK, call

    def retry(self, call):
        results = []
        wait_for(lambda: results.append(self(call)) or results[-1] != CsError.TRY_AGAIN)
        return results[-1]


@pytest.fixture(params=["current", variant("previous")])
def settings(request):
    return Settings(quorum=PROVIDER, checkout=released() if request.param == "previous" else None)


@pytest.fixture
def node(new_cluster, settings):
    nodes = new_cluster("a", settings)
    nodes.start()
    with inside(nodes[1]):
        yield nodes[1]


@pytest.fixture
def holder(node, executable):
    program = Program(node, executable)
    program.insist("create total", "lock", "add 7")
    return program


def test_retried_write_keeps_the_next_holders_total_after_a_cut(new_cluster, settings, executable):
    nodes = new_cluster("aaa", settings)
    nodes.start()
    first, second = Program(nodes[1], executable), Program(nodes[2], executable)
    first.insist("create total", "lock")
    assert first("read") == 0
    nodes.partition([1], [2, 3])
    second.insist("lock")
    assert second("read") == 0
    second.insist("add 100", "unlock")
    assert {call: first(call) for call in CHANGES} == dict.fromkeys(CHANGES, CsError.TRY_AGAIN)
    nodes.heal()
    assert first.retry("add 1") == REFUSED
    assert first("read") == second("read") == 100
    first("unlock")
    first.insist("lock", "add 1", "unlock")
    second.insist("lock")  # its replica may lack the write until then
    assert second("read") == 101


def test_every_change_of_that_thread_is_refused(holder):
    holder.insist("lock others")
    take_away("total")
    assert {call: holder(call) for call in CHANGES} == dict.fromkeys(CHANGES, REFUSED)
    assert holder("create total") == CsError.EXIST
    assert holder("delete other") == CsError.NOT_EXIST
    assert holder("read") == 7
    assert holder("thread add 1") == holder("child add 2") == OK
    assert holder("read") == 9


def test_refusal_ends_when_any_thread_gives_the_lock_up(holder):
    for cure in "unlock", "thread unlock", "close", "thread close", "finalize", "thread finalize", "lock":
        take_away("total")
        assert holder("add 1") == REFUSED, cure
        holder(cure)
        assert holder("add 1") == OK, cure
        holder("finalize")
        holder.insist("open lock", "lock")


def test_grant_to_another_thread_does_not_end_the_refusal(holder):
    take_away("total")
    holder.insist("thread lock")
    assert holder("add 1") == REFUSED
    holder.insist("unlock", "request")
    wait_for(lambda: holder("dispatch") == 1)
    assert holder("add 1") == OK


def test_check_leaves_callbacks_pending(holder):
    holder.insist("request another")
    wait_for(lambda: holder("readable"))
    assert holder("add 1") == OK
    assert holder("readable")
    assert holder("dispatch") == 1
    assert not holder("readable")
    take_away("total")
    wait_for(lambda: holder("readable"))
    assert holder("dispatch") == 1
    assert holder("add 1") == REFUSED


@pytest.mark.parametrize("cure", [["unlock"], ["close"], ["open lock", "lock"]], ids=" ".join)
def test_lock_is_lost_with_its_daemon(node, holder, cure):
    node.kill()
    node.start()
    assert holder("add 1") == CsError.LIBRARY
    holder.insist("open checkpoint")
    assert holder("create total") == REFUSED
    for call in cure:
        holder.retry(call)
    assert holder("create total") == OK


def test_write_costs_little_more_under_many_locks(holder):
    under_one = holder("time writes")
    holder.insist("lock a thousand")
    assert holder("time writes") < 2 * under_one + 10
    take_away("total")
    assert holder("add 1") == REFUSED
