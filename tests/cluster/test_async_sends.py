"""Asynchronous sends without a notification to a small queue, on a real node."""

import contextlib
from concurrent.futures import ThreadPoolExecutor

import pytest

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.msg import MsgRequest
from aisexec_tools.testing import dev_node
from libais import msg
from tests.unit.services.data.msg.support import send_request

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 20.0
SENT = 1000


@pytest.mark.parametrize("senders", [1, 8])
def test_each_send_arrives_or_finds_the_queue_full(senders):
    def send(_):
        """Only the C library has saMsgMessageSendAsync, so this sends its request."""
        request = send_request(bytes(100), b"orders", call=MsgRequest.SEND_ASYNC)
        with node.selected(), msg.Handle(retry_for=TIMEOUT) as handle:
            answers = [handle._connection.call(request) for _ in range(SENT // senders)]
        return [RESPONSE_HEADER.unpack(answer).error for answer in answers]

    with dev_node() as node, node.selected(), msg.Handle(retry_for=TIMEOUT) as reader:
        queue, received = reader.open("orders", create=True, sizes=(65_536,) * 4), 0
        with ThreadPoolExecutor(senders) as pool:
            results = [error for errors in pool.map(send, range(senders)) for error in errors]
        with contextlib.suppress(msg.EmptyError):
            while queue.get(0):
                received += 1
    assert received == results.count(CsError.OK) == 655
    assert results.count(CsError.QUEUE_FULL) == SENT - received
