"""A queue's first attempt calls few Python functions, and its failure still leads to the usual retries."""

from unittest import mock

import pytest

import libais
from aisexec_tools.testing import dev_node
from libais.errors import LibraryError
from tests.harness.function_calls import function_calls

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 30.0


@pytest.fixture(scope="module")
def queue():
    with dev_node() as node, node.selected(), libais.connect(timeout=TIMEOUT) as cluster:
        yield cluster.queue("jobs", durable=False)


def fewest_calls(call):
    """A slow answer adds rounds of waiting."""
    totals = []
    for _ in range(20):
        with function_calls("libais", "aisexec_ipc") as counted:
            call()
        totals.append(counted.total())
    return min(totals)


def test_function_calls_of_a_put_and_a_job(queue):
    assert fewest_calls(lambda: queue.put(b"job")) <= 38
    assert fewest_calls(lambda: queue.get(TIMEOUT).ack()) <= 66


def test_put_is_repeated_once_after_a_disconnection(queue):
    first = queue._link.current()

    def disconnect(*_, **__):
        first._connection.close()
        raise LibraryError("put")

    with mock.patch.object(first, "put", disconnect):
        queue.put(b"again")
    job = queue.get(TIMEOUT)
    job.ack()
    assert job.data == b"again"
    with pytest.raises(TimeoutError, match="receiving from queue 'jobs'"):
        queue.get(0)


def test_put_with_an_unknown_outcome_is_not_repeated(queue):
    failing = mock.patch.object(queue._link.current(), "put", side_effect=libais.errors.TimedOutError("put"))
    with failing as put, pytest.raises(TimeoutError, match="sending to queue 'jobs'"):
        queue.put(b"job")
    assert put.call_count == 1
