"""A stream of asynchronous sends to a small queue: each message arrives, or its call fails."""

from __future__ import annotations

import contextlib

import pytest

from aisexec.node.context import ServiceContext
from aisexec_ipc import kv
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.msg import MsgRequest
from aisexec_tools.sim.cluster.clients import PROGRAMS
from aisexec_tools.sim.rehearsal import fixture
from libais import msg
from tests.harness import simulated_library
from tests.harness.shared.sim.kv_servers import Servers, StoreClient
from tests.unit.services.data.msg.support import send_request

VALUE = bytes(100)
SENT = 1500
SIZES = (100 * len(VALUE),) * 4


def received(directory, pause, has_neighbour, senders=1, sent=SENT):
    """Return how many messages of a stream reach a remote reader that needs `pause` seconds for each."""
    got, results, has_sent = [], [], []

    def stream(handle, name):
        answer = handle._connection.call(send_request(VALUE, name, call=MsgRequest.SEND_ASYNC))
        return RESPONSE_HEADER.unpack(answer).error

    def reader():
        with contextlib.suppress(msg.EmptyError), msg.Handle() as handle:
            queue = handle.open("small", create=True, sizes=SIZES)
            while True:
                got.append(queue.get(0.1))
                handle._connection.waiter.sleep(pause)

    def sender():
        with msg.Handle() as handle:
            while b"small" not in (queue.name for queue in handle.queues()):
                handle._connection.waiter.sleep(0.001)
            for _ in range(sent // senders):
                results.append(stream(handle, b"small"))
            has_sent.append(True)

    def neighbour():
        with msg.Handle() as handle, handle.open("own", create=True):
            while has_neighbour and not has_sent:
                stream(handle, b"own")

    directory.mkdir()
    with simulated_library.running(Servers(3, "", rest=""), directory) as programs:
        programs.run((3, reader), *((1 + index % 3, sender) for index in range(senders)), (1, neighbour))
    assert set(results) <= {CsError.OK, CsError.QUEUE_FULL}
    assert len(got) == results.count(CsError.OK)
    return len(got)


@pytest.mark.tier("ci", after=1)
@pytest.mark.parametrize("senders", [1, 8])
def test_slow_reader_gets_every_message_that_was_accepted(monkeypatch, tmp_path, senders):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)
    monkeypatch.setattr(fixture, "LATENCY", 0.0003)
    assert 100 <= received(tmp_path / "nodes", 0.005, False, senders, sent=400) < 400


@pytest.mark.tier("all")
@pytest.mark.parametrize("has_neighbour", [False, True], ids=["alone", "beside another stream"])
@pytest.mark.parametrize("pause", [0.0003, 0.0006])
def test_reader_of_a_small_queue_gets_as_many_messages_as_without_the_wait(
    monkeypatch, tmp_path, pause, has_neighbour
):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)
    monkeypatch.setattr(fixture, "LATENCY", 0.0003)
    with_wait = received(tmp_path / "with", pause, has_neighbour)
    monkeypatch.setattr(ServiceContext, "expect_request", lambda _: None)
    without = received(tmp_path / "without", pause, has_neighbour)
    # A reader that is too slow in any case loses a number that depends on the order of the visits.
    assert with_wait >= (SENT if without == SENT else 0.95 * without)
