"""The queue through which threads share requests."""

from __future__ import annotations

import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from aisexec_ipc.waiting import ThreadWaiter
from libais._common.call_thread import Call, CallThread, Part
from libais._common.gate import Gate
from tests.harness.wait import wait_until

TIMEOUT = 30.0


@pytest.fixture
def thread():
    made = CallThread()
    yield made
    made.close()


def test_next_request_waits_for_the_threads_that_were_just_served(thread):
    gate = Gate(threading.Lock())
    thread._sharers.update(["queued", "just served"])
    thread._queued.append(Call(list))
    with ThreadPoolExecutor(1) as pool:
        gathering = pool.submit(thread._gather, gate, 2 * TIMEOUT)
        with pytest.raises(TimeoutError):
            gathering.result(0.02)
        thread._queued.append(Call(list))
        gate.wake()
        gathering.result(TIMEOUT)


def test_requests_do_not_depend_on_a_thread_that_stays_away(thread):
    thread._sharers.update(["away", "also away"])
    for number in range(3):
        part = Part(lambda contents: [True] * len(contents), None, number, 0)
        assert thread.share(threading.get_ident, part, ThreadWaiter()) != threading.get_ident()
    wait_until(lambda: thread.is_idle, TIMEOUT, "the thread to become idle")
