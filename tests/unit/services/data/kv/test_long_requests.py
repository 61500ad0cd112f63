"""Requests that exceed the ring of their connection arrive in parts, and leave nothing behind."""

from unittest.mock import Mock

import pytest

from aisexec.services.base.service import Client
from aisexec.services.data.kv.engine import KeyValueSocket
from aisexec.services.data.kv.long_requests import INCOMPLETE_MAX
from aisexec_ipc import kv
from aisexec_ipc.kv_codec import CALL_PART, CALL_PART_ID, ENCODED_BYTES_MAX, pack_call, split_call
from aisexec_ipc.limits import MESSAGE_SIZE_MAX, MESSAGE_SIZE_MIN
from tests.unit.services.support import connected

CLIENT = Client(1, 1, 0, 0)
PUT = kv.Put(b"k", bytes(range(256)) * 100)


class Daemon:
    def __init__(self):
        self.context, self.answers = connected()
        self.service = KeyValueSocket(self.context)
        self.service.on_connected(CLIENT)
        self.service._submit = self._submit = Mock()

    def take(self, parts, client=CLIENT):
        for part in parts:
            self.service.requests()[CALL_PART_ID].handler(client, part)

    @property
    def requests(self):
        return [call.args[1] for call in self._submit.call_args_list]


def parts_of(number, request=PUT, size=MESSAGE_SIZE_MIN):
    return split_call(pack_call(number, request), size)


@pytest.mark.parametrize("size", [MESSAGE_SIZE_MIN, 256 * 1024, MESSAGE_SIZE_MAX])
def test_parts_fit_the_ring(size):
    daemon = Daemon()
    puts = [kv.Put(key, key * (kv.REQUEST_BYTES_MAX - 1)) for key in (b"a", b"b")]
    parts = parts_of(1, puts[0], size) + parts_of(2, puts[1], size)
    assert max(map(len, parts)) <= size
    daemon.take(parts)
    assert (daemon.requests, len(daemon.service._long_requests)) == (puts, 0)


def test_request_whose_last_part_comes_after_its_deadline_is_refused():
    daemon = Daemon()
    *parts, last = split_call(pack_call(1, PUT, deadline=9000.0), MESSAGE_SIZE_MIN)
    daemon.take(parts)
    daemon.context.now = 9000.0
    daemon.take([last])
    assert [(one.call, one.result.error) for _, one in daemon.answers] == [(1, kv.Error.TIMEOUT)]
    assert (daemon.requests, len(daemon.service._long_requests)) == ([], 0)


def test_only_keys_and_values_count_towards_the_limit():
    share = kv.REQUEST_BYTES_MAX // kv.OPERATIONS_MAX
    puts = tuple(kv.Put(b"%03d" % number, bytes(share - 3)) for number in range(kv.OPERATIONS_MAX))
    assert len(pack_call(1, kv.Txn((), puts))) > kv.REQUEST_BYTES_MAX
    with pytest.raises(kv.RefusedError, match="TOO_LARGE"):
        pack_call(1, kv.Txn((), puts, (kv.Range(b"k"),)))


@pytest.mark.parametrize("how", ["disconnects", "waits"])
def test_client_that_stops_halfway_leaves_nothing(how):
    daemon = Daemon()
    daemon.take(parts_of(1)[:-1])
    assert len(daemon.service._long_requests) == 1
    if how == "disconnects":
        daemon.service.on_disconnected(CLIENT)
    else:
        daemon.context.call_later.call_args.args[1]()
    assert (len(daemon.service._long_requests), daemon.requests, daemon.answers) == (0, [], [])


def test_new_request_replaces_the_incomplete_one_of_its_client():
    daemon = Daemon()
    for number in range(INCOMPLETE_MAX + 1):
        daemon.take(parts_of(number)[:1])
    assert len(daemon.service._long_requests) == 1
    daemon.take(parts_of(0)[1:] + parts_of(INCOMPLETE_MAX)[1:])
    assert [(one.call, one.result.error) for _, one in daemon.answers] == [(0, kv.Error.TOO_MANY_REQUESTS)]
    assert daemon.requests == [PUT]


def test_request_beyond_the_limit_fails_alone():
    daemon = Daemon()
    others = [Client(2 + number, 1, 0, 0) for number in range(INCOMPLETE_MAX)]
    for other in others:
        daemon.service.on_connected(other)
        daemon.take(parts_of(1)[:1], other)
    daemon.take(parts_of(99))
    daemon.take(parts_of(1)[1:], others[0])
    daemon.take(parts_of(100))
    assert [(one.call, one.result.error) for _, one in daemon.answers] == [(99, kv.Error.TOO_MANY_REQUESTS)]
    assert daemon.requests == [PUT, PUT]


@pytest.mark.parametrize(("total", "offset"), [(ENCODED_BYTES_MAX + 1, 0), (9, 0), (20, 5), (30, 10)])
def test_part_that_does_not_fit_ends_the_connection(total, offset):
    daemon = Daemon()
    for place in (20, 0), (total, offset):
        assert not daemon.context.close.called
        daemon.take([CALL_PART.pack(CALL_PART_ID, CALL_PART.size + 10, 1, *place) + bytes(10)])
    assert (daemon.context.close.call_count, daemon.requests) == (1, [])
