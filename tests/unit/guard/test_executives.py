"""The guard's connection to an executive."""

import socket
from unittest.mock import Mock

import pytest

from aisexec_guard.codec import encode
from aisexec_guard.kernel.executives import Channel
from aisexec_guard.protocol import Alive, Lease

pytestmark = pytest.mark.tier("test")


def test_last_requests_of_a_dead_executive_count_even_if_a_reply_fails():
    ours, theirs = socket.socketpair()
    loop, events = Mock(), []
    with ours:
        channel = Channel(loop, ours, events.append, lambda: events.append("closed"))
        _, receive = loop.watch.call_args.args
        with theirs:
            theirs.sendall(encode(Lease(1.0, outlives=False)))
        channel.send(Alive())
        receive()
        receive()
    assert events == [Lease(1.0, outlives=False), "closed"]
