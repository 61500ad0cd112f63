"""Each call's token rotations and ordered messages on three nodes, so that no change adds one unnoticed.

The programs use the real Python library, and make one call at a time on node 1. A reader or a server runs on
node 3. `python -m tests.bench --only trips` takes the same counts on real nodes.

Those counts differ from these, because simulated daemons and clients need no CPU time:

* A busy client or a slow disk can miss the token's wait for it, which adds rotations on real nodes. Here all
  clients are quick, and a commit takes at most FSYNC.
* A stream's rotations depend on how many requests fit into a rotation or a visit, and thus on the processor.

The counts are means, and include the daemons' occasional messages, such as reports of what a reader has read.
"""

from __future__ import annotations

import contextlib
import itertools

import pytest

import libais
from aisexec_ipc import kv
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.msg import MsgRequest
from aisexec_tools.sim.cluster import disk
from aisexec_tools.sim.cluster.clients import PROGRAMS
from aisexec_tools.sim.rehearsal import fixture
from libais import msg
from libais.limits import IDLE_LOCK_NAMES_MAX, LOCK_NAMES_CLOSED_AT_ONCE
from tests.harness import simulated_library
from tests.harness.shared.sim.kv_servers import Servers, StoreClient
from tests.unit.services.data.msg.support import send_request

TRIPS = {
    # call: (rotations, ordered messages)
    "durable dictionary write": (1.0, 3.02),
    "volatile dictionary write": (1.0, 1.0),
    "kv.put": (1.02, 3.0),
    "volatile job": (1.0, 2.0),
    "durable job": (1.0, 4.0),
    "saMsgMessageSend": (1.0, 1.1),
    "saMsgMessageSendReceive": (4.33, 2.35),
    "stream of saMsgMessageSendAsync": (0.07, 0.95),
    "stream with its reader": (0.16, 1.02),
    "lock on a new name": (1.06, 4.0),
}

LATENCY = 0.00005
FSYNC = 0.0003
VALUE = bytes(100)
WARM_UP, CALLS = 20, 40
STREAMED = 320
AHEAD = 16
"""The unread messages of a stream with its reader, as in `aisexec-bench msg`."""


class Counter:
    """Runs the programs, and keeps the counts for each call."""

    def __init__(self, programs):
        self._programs = programs
        self.table = {}

    def _totals(self):
        executive = self._programs.cluster.nodes[2].executive
        return executive.totem.stats.orf_token_rx, executive._traffic.received.total()

    def count(self, name, prepare, *others, warm_up=WARM_UP, calls=CALLS):
        """`prepare` gets an ExitStack and returns the call. The other programs start first, on node 3."""

        def program():
            with contextlib.ExitStack() as stack:
                call = prepare(stack)
                for _ in range(warm_up):
                    call()
                before = self._totals()
                for _ in range(calls):
                    call()
                pairs = zip(before, self._totals(), strict=True)
                self.table[name] = tuple(round((late - early) / calls, 2) for early, late in pairs)

        self._programs.run(*((3, other) for other in others), (1, program))
        self._programs.cluster.pass_time(0.1)


def write(durable):
    def prepare(stack):
        settings = stack.enter_context(libais.connect()).settings(f"settings-{durable}", durable=durable)
        return lambda: settings.__setitem__("key", VALUE)

    return prepare


def put(stack):
    store = stack.enter_context(libais.connect()).kv
    return lambda: store.put("key", VALUE)


def job(durable):
    def prepare(stack):
        queue = stack.enter_context(libais.connect()).queue(f"jobs-{durable}", durable=durable)

        def put_get_and_ack():
            queue.put(VALUE)
            queue.get().ack()

        return put_get_and_ack

    return prepare


def lock(stack):
    cluster, names = stack.enter_context(libais.connect()), map(str, itertools.count())

    def lock_and_release():
        with cluster.lock(next(names)):
            pass

    return lock_and_release


def to_queue(method):
    """An empty message stops the program at the other end."""

    def prepare(stack):
        handle = stack.enter_context(msg.Handle())
        while method.__name__.encode() not in (queue.name for queue in handle.queues()):
            handle._connection.waiter.sleep(0.001)
        stack.callback(method, handle, method.__name__, b"")
        return lambda: method(handle, method.__name__, VALUE)

    return prepare


def reader():
    with msg.Handle() as handle, handle.open("send", create=True) as queue:
        while queue.get_many()[-1].data:
            pass


def server():
    with msg.Handle() as handle, handle.open("ask", create=True) as queue:
        while (message := queue.get()).reply(message.data) and message.data:
            pass


def stream(is_read):
    """Only the C library has saMsgMessageSendAsync, so this sends its request."""

    def prepare(stack):
        handle, sent = stack.enter_context(msg.Handle()), itertools.count(1)
        queue = handle.open(b"stream", create=True, empty=True)
        request = send_request(VALUE, b"stream", call=MsgRequest.SEND_ASYNC)

        def send():
            assert RESPONSE_HEADER.unpack(handle._connection.call(request)).error == CsError.OK
            if is_read and next(sent) >= AHEAD:
                assert queue.get().data == VALUE

        return send

    return prepare


def test_each_call_makes_the_recorded_trips(monkeypatch, tmp_path):
    monkeypatch.setitem(PROGRAMS, kv.SERVICE_NAME, StoreClient)
    monkeypatch.setattr(fixture, "LATENCY", LATENCY)
    monkeypatch.setattr(disk, "SYNC_TIME", FSYNC)
    with simulated_library.running(Servers(3, "", rest=""), tmp_path) as programs:
        counter = Counter(programs)
        count = counter.count
        count("durable dictionary write", write(durable=True))
        count("volatile dictionary write", write(durable=False))
        count("kv.put", put)
        count("volatile job", job(durable=False))
        count("durable job", job(durable=True))
        count("saMsgMessageSend", to_queue(msg.Handle.send), reader)
        count("saMsgMessageSendReceive", to_queue(msg.Handle.ask), server)
        count("stream of saMsgMessageSendAsync", stream(is_read=False), calls=STREAMED)
        count("stream with its reader", stream(is_read=True), calls=STREAMED)
        # The library closes old names in batches, and only when it has this many open.
        count("lock on a new name", lock, warm_up=IDLE_LOCK_NAMES_MAX, calls=2 * LOCK_NAMES_CLOSED_AT_ONCE)
    lines = "".join(f'    "{name}": {counts},\n' for name, counts in counter.table.items())
    expected = {name: pytest.approx(counts, rel=0.03, abs=0.02) for name, counts in TRIPS.items()}
    assert counter.table == expected, f"the counts have changed, and are now:\n{lines}"
