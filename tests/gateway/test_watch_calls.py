"""The calls that watches make in the store. The tests play the daemon, and so decide when it answers."""

from collections import deque
from unittest.mock import Mock

import pytest

from aisexec_ipc import kv
from aisexec_ipc.kv_codec import CALL, Reader
from aisexec_tools.gateway.messages import CLASSES
from aisexec_tools.gateway.store import Store
from aisexec_tools.gateway.watches import WatchStream

CREATE = CLASSES["WatchRequest"](create_request={"key": b"a"})


class Daemon:
    def __init__(self):
        self.store, self._calls = Store(), deque()
        self.channel = self.store.watches
        self.channel.is_connected, self.channel._unsent = True, self._calls

    def take(self):
        """Return the number and the request of the next call."""
        message = self._calls.popleft()
        return CALL.unpack_from(message)[2], Reader(message, CALL.size).request()

    def answer(self, number, result):
        self.channel._on_answer(kv.Answer(number, kv.Header(1, 1, 5, 1), result))


@pytest.mark.parametrize("is_answered", [False, True])
def test_watch_that_is_closed_before_it_has_begun_is_not_waited_for(is_answered):
    """The daemon may drop it without an answer, which must not count as a hang."""
    daemon, client = Daemon(), Mock()
    stream = WatchStream(daemon.store, client)
    stream.on_request(CREATE)
    stream.close()
    (watch, _), (cancel, request) = daemon.take(), daemon.take()
    assert request == kv.Cancel(watch)
    if is_answered:
        daemon.answer(watch, kv.Done())
    daemon.answer(cancel, kv.Done())
    assert (daemon.channel._pending, daemon.channel._pending_bytes, daemon.channel._watches) == ({}, 0, {})
    client.send.assert_not_called()


def test_watch_beyond_the_limit_of_the_node_does_not_end_its_stream():
    daemon, client = Daemon(), Mock()
    stream = WatchStream(daemon.store, client)
    for _ in range(3):
        stream.on_request(CREATE)
    for result in (kv.Done(), kv.Failure(kv.Error.TOO_MANY_REQUESTS), kv.Done()):
        daemon.answer(daemon.take()[0], result)
    answers = [call.args[0] for call in client.send.call_args_list]
    assert [one.get("cancel_reason") for one in answers] == [None, "etcdserver: too many requests", None]
    assert all(one["created"] for one in answers)
    assert len(daemon.channel._watches) == 2


@pytest.mark.parametrize("request_", [CREATE, CLASSES["WatchRequest"](progress_request={})])
@pytest.mark.parametrize("is_short", [True, False])
def test_request_during_a_pause_ends_its_stream_only_if_the_pause_is_long(request_, is_short, monkeypatch):
    if not is_short:
        monkeypatch.setattr(kv, "WATCH_TIMEOUT", 0.0)
    daemon, client = Daemon(), Mock()
    stream = WatchStream(daemon.store, client)
    stream.on_request(CREATE)
    daemon.answer(daemon.take()[0], kv.Done())
    stream.on_request(request_)
    number, call = daemon.take()
    daemon.answer(number, kv.Failure(kv.Error.TIMEOUT))
    if is_short:
        number, repeated = daemon.take()
        assert repeated == call
        daemon.answer(number, kv.Done())
    assert (client.send.call_count, client.end.call_count) == ((2, 0) if is_short else (1, 1))


def test_renewal_has_its_own_connection_unless_it_would_overtake_the_revocation_of_its_lease():
    store = Store()
    store._calls.is_connected = store._renewals.is_connected = True
    for request in kv.Revoke(1), kv.Renew(1), kv.Renew(2):
        store.call(request, Mock())
    assert (len(store._calls._unsent), len(store._renewals._unsent)) == (2, 1)
    store._calls._on_answer(kv.Answer(1, kv.Header(1, 1, 5, 1), kv.Done()))
    store.call(kv.Renew(1), Mock())
    assert len(store._renewals._unsent) == 2
