"""`Connection.lead` keeps a program a candidate through losses and outages, with threads and with asyncio."""

import asyncio
import contextlib
import itertools
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import libais
from aisexec_tools.testing import dev_node
from libais import lck
from libais.kv import OutcomeUnknownError
from tests.conftest import variant
from tests.harness.config_file import Settings
from tests.harness.inside import inside
from tests.harness.released import released
from tests.harness.shared.cluster.lck import PROVIDER, take_away, wait_for, waits
from tests.harness.shared.lazy_functions import AWAITED, LAZY

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0


@pytest.fixture(scope="module")
def node():
    with dev_node() as started:
        yield started


@pytest.fixture
def cluster(node):
    with node.selected(), libais.connect(timeout=TIMEOUT) as connection:
        yield connection


@pytest.fixture(params=["thread", "task"])
def lead(request):
    """`lead` of a connection in either form, for a blocking function."""

    def in_task(cluster, function, **options):
        def coroutine(leadership):
            return asyncio.to_thread(function, leadership)

        return asyncio.run(libais.AsyncConnection(cluster).lead("chief", coroutine, **options))

    def in_thread(cluster, function, **options):
        return cluster.lead("chief", function, **options)

    return in_task if request.param == "task" else in_thread


def test_result_is_returned_and_the_leadership_released(cluster, lead):
    assert lead(cluster, lambda _: cluster.who_leads("chief").value, value="here") == b"here"
    assert lead(cluster, lambda _: cluster.who_leads("chief").value) == b""
    assert lead(cluster, lambda leadership: leadership.release() or "resigned") == "resigned"
    wait_for(lambda: cluster.who_leads("chief") is None)


def test_function_is_called_again_after_a_loss_or_an_outage_without_spinning(cluster, lead):
    def function(leadership):
        terms.append((leadership.number, time.monotonic()))
        if errors:
            raise errors.pop()
        if len(terms) < 5:
            take_away("chief")
        if len(terms) == 4:
            cluster.kv.put("key", "stale")
        return len(terms)

    inner = ExceptionGroup("inner", [OutcomeUnknownError("put"), libais.LockLostError("lock")])
    terms, errors = [], [TimeoutError(), ExceptionGroup("outer", [ConnectionError(), inner])]
    assert lead(cluster, function) == 5
    assert cluster.kv.get("key") is None
    for (token, began), (next_token, next_began) in itertools.pairwise(terms):
        assert next_token > token
        assert next_began - began > 0.1


@pytest.mark.parametrize("error", [KeyError(), OSError(), ExceptionGroup("", [TimeoutError(), KeyError()])])
def test_other_errors_are_logged_and_reach_the_caller(cluster, lead, error, caplog):
    def fail(_):
        raise error

    with pytest.raises(type(error)) as caught:
        lead(cluster, fail)
    assert caught.value is error
    assert [record.exc_info[1] for record in caplog.records if "'chief'" in record.message] == [error]
    cluster.lock("chief", TIMEOUT).release()


def test_stop_ends_the_wait_for_the_leadership(cluster, lead):
    stop = threading.Event()
    with lck.Handle() as other, other.leader("chief"), ThreadPoolExecutor(1) as pool:
        candidate = pool.submit(lead, cluster, pytest.fail, stop=stop)
        wait_for(lambda: waits(other))
        stop.set()
        assert candidate.result(TIMEOUT) is None
        wait_for(lambda: not waits(other))


def test_stop_lets_the_function_finish_as_the_leader(cluster, lead):
    def function(leadership):
        assert leadership.held
        stop.set()
        assert leadership.wait_lost(TIMEOUT)
        assert not leadership.held
        leadership.check()
        leadership.say("leaving")
        return cluster.who_leads("chief").value

    stop = threading.Event()
    assert lead(cluster, function, stop=stop) == b"leaving"


def test_callers_timeout_and_lost_lock_end_the_loop(cluster, lead):
    with lck.Handle() as other, other.leader("chief"), pytest.raises(TimeoutError), libais.timeout(0.2):
        lead(cluster, pytest.fail)
    with cluster.lock("outer") as outer:
        take_away("outer")
        assert outer.lost
        with pytest.raises(libais.LockLostError, match="'outer'"):
            lead(cluster, lambda _: cluster.kv.put("key", "stale"))


def test_lost_lock_that_the_caller_has_released_does_not_end_the_loop(cluster, lead):
    def function(_):
        if outer.held:
            take_away("outer")
            assert outer.lost
            outer.release()
            raise TimeoutError
        return "second term"

    with cluster.lock("outer") as outer:
        assert lead(cluster, function) == "second term"


def test_closing_the_connection_ends_the_loop(cluster, lead):
    with pytest.raises(libais.CsException, match="closed"):
        lead(cluster, lambda _: cluster.close() or cluster.kv.put("key", "value"))


@pytest.mark.parametrize("kind", LAZY | AWAITED)
def test_function_that_would_not_run_is_refused(cluster, kind):
    with pytest.raises(TypeError, match="aconnect" if kind in AWAITED else "leading"):
        cluster.lead("chief", (LAZY | AWAITED)[kind])
    with pytest.raises(TypeError) if kind in LAZY else contextlib.nullcontext():
        asyncio.run(libais.AsyncConnection(cluster).lead("chief", (LAZY | AWAITED)[kind]))
    cluster.lock("chief", TIMEOUT).release()


@pytest.mark.parametrize("daemon", ["current", variant("previous")])
def test_leader_that_calls_the_cluster_survives_a_cut_a_restart_and_a_stop(new_cluster, lead, daemon):
    def schedule(leadership):
        while leadership.held:
            one.kv.put("plan", "new", timeout=1)
            tokens.add(leadership.number)
            leadership.wait_lost(0.01)

    def run():
        with inside(nodes[1]):
            lead(one, schedule, stop=stop)

    def wait_for_a_term_after(token):
        wait_for(lambda: candidate.done() or max(tokens) > token)
        assert not candidate.done(), candidate.exception()

    tokens, stop = {0}, threading.Event()
    checkout = released() if daemon == "previous" else None
    nodes = new_cluster("aaa", Settings(quorum=PROVIDER, checkout=checkout))
    nodes.start()
    with inside(nodes[1]), ThreadPoolExecutor(1) as pool, libais.connect(timeout=TIMEOUT) as one:
        candidate = pool.submit(run)
        wait_for_a_term_after(0)
        nodes.partition([1], [2, 3])
        with inside(nodes[2]), libais.connect(timeout=TIMEOUT) as two, two.leader("chief") as other:
            nodes.heal()
        wait_for_a_term_after(other.number)
        nodes[1].stop()
        last = max(tokens)
        nodes[1].start()
        wait_for_a_term_after(last)
        nodes[1].stop()
        stop.set()
        assert candidate.result(TIMEOUT) is None
