"""How often the token circles for the calls of queues, and what its waits leave to other clients."""

from __future__ import annotations

from itertools import count

import pytest

from aisexec.turn.pacing import CLIENT_WAIT, PAUSE_MAX, PAUSES_MAX, REPLY_MIN
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import msg
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.msg import MsgOpenFlag, MsgRequest
from aisexec_ipc.layouts.sa import pack_name
from aisexec_tools.sim.cluster.clients import PROGRAMS
from aisexec_tools.sim.cluster.settling import have_same_position
from aisexec_tools.sim.programs.program import Pending
from aisexec_tools.sim.rehearsal import fixture
from tests.harness.shared.sim.kv_servers import Servers, StoreClient
from tests.harness.simulated import Client
from tests.unit.services.data.msg.support import (
    SECOND,
    attributes,
    get_request,
    pack,
    received,
    reply_request,
    send_request,
    wait_request,
)

THINK = 0.00003
CALLS = 100


class Script(Client):
    """A client that runs a generator, which yields requests and gets their responses."""

    service = msg.SERVICE_NAME
    steps = None
    rounds = 0

    def run(self, steps):
        self.steps = steps
        self.answer(None)
        return self

    def answer(self, message):
        if self.steps is None:
            super().answer(message)
        else:
            request = self.steps.send(message)
            self.node.later(THINK, lambda: self.want(Pending("", request, answered=False)))

    def open(self, name=b"q"):
        how = (1, attributes((1_000_000,) * 4), MsgOpenFlag.CREATE, pack_name(name))
        assert self.error(pack(msg.MSG_OPEN_REQUEST, MsgRequest.QUEUE_OPEN, *how)) is CsError.OK
        nodes = self.cluster.nodes.values()
        assert self.cluster.wait(lambda: have_same_position(nodes), 1.0)
        return self


@pytest.fixture
def cluster(monkeypatch):
    monkeypatch.setitem(PROGRAMS, StoreClient.service, StoreClient)
    monkeypatch.setattr(fixture, "LATENCY", 0.00005)
    cluster, pids = Servers(3, ""), count(5000)
    cluster.script = lambda nodeid: cluster.admit(cluster.nodes[nodeid], next(pids), Script.service, Script)
    return cluster


def done(request):
    assert RESPONSE_HEADER.unpack((yield request)).error == CsError.OK


def receive(request):
    answer = yield request
    assert RESPONSE_HEADER.unpack(answer).error == CsError.OK
    if ticket := msg.MSG_RECEIVED_RESPONSE.unpack(answer).ticket:
        answer = yield wait_request(ticket)
    assert received(answer)[0] is CsError.OK
    return answer


def sending(client, call, name=b"q"):
    for client.rounds in count():
        yield from done(send_request(b"data", name, call=call))


def rotations_per_round(cluster, client, rounds=CALLS):
    stats = cluster.nodes[1].executive.totem.stats
    assert cluster.wait(lambda: client.rounds >= 20, 5.0)
    before, first = stats.orf_token_rx, client.rounds
    assert cluster.wait(lambda: client.rounds >= first + rounds, 5.0)
    return (stats.orf_token_rx - before) / rounds


def test_visit_takes_many_asynchronous_sends(cluster):
    client = cluster.script(1).open()
    client.run(sending(client, MsgRequest.SEND_ASYNC))
    assert rotations_per_round(cluster, client, 5 * CALLS) <= 0.07


def test_streams_on_all_nodes_share_the_token_with_other_clients(cluster):
    places = [1, 2, 3] * 5
    streams = [cluster.script(nodeid).open(b"%d" % number) for number, nodeid in enumerate(places)]
    other = cluster.script(1).open()
    for number, client in enumerate(streams):
        client.run(sending(client, MsgRequest.SEND_ASYNC, b"%d" % number))
    other.run(sending(other, MsgRequest.SEND))
    began = cluster.now
    assert cluster.wait(lambda: other.rounds >= 10, 1.0)
    assert (cluster.now - began) / 10 <= 2 * (PAUSES_MAX * (PAUSE_MAX + REPLY_MIN) + CLIENT_WAIT)
    assert 2 * min(one.rounds for one in streams) >= max(one.rounds for one in streams)


# Reads beside a stream.


def test_stream_with_its_reader_takes_few_rotations_for_a_window(cluster):
    client, window = cluster.script(1).open(), 16

    def steps():
        for client.rounds in count():
            yield from done(send_request(b"%d" % client.rounds, call=MsgRequest.SEND_ASYNC))
            if (due := client.rounds + 1 - window) >= 0:
                assert received((yield from receive(get_request())))[1] == b"%d" % due

    assert rotations_per_round(cluster, client.run(steps()), 5 * CALLS) <= 3 / window


# Requests and replies.


def serving():
    while True:
        question = yield from receive(get_request(timeout=10 * SECOND))
        request = reply_request(msg.MSG_RECEIVED_RESPONSE.unpack(question).sender_id, received(question)[1])
        assert RESPONSE_HEADER.unpack((yield request)).error == CsError.OK


def asking(client):
    for client.rounds in count():
        data = b"%d" % client.rounds
        assert received((yield from receive(send_request(data, call=MsgRequest.SEND_RECEIVE))))[1] == data


@pytest.mark.parametrize(("place", "rotations"), [(1, 3), (2, 5), (3, 4)])
def test_request_and_reply_take_the_recorded_rotations(cluster, place, rotations):
    server, client = cluster.script(place).open(), cluster.script(1)
    server.run(serving())
    assert rotations_per_round(cluster, client.run(asking(client))) <= rotations + 0.3
