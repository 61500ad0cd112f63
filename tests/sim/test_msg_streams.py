"""Random plans of queues, in which the clients stream asynchronous sends and read between them."""

from __future__ import annotations

import pytest

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import REQUEST_HEADER
from aisexec_ipc.layouts.msg import MsgRequest
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.faults import make_plan
from aisexec_tools.sim.services.msg.program import MsgProgram

pytestmark = pytest.mark.tier("all")


@pytest.fixture
def streaming(monkeypatch):
    message, want_get, answered = MsgProgram._message, MsgProgram.want_get, MsgProgram.answered

    def message_of_stream(self, call, *rest):
        return message(self, MsgRequest.SEND_ASYNC if call is MsgRequest.SEND else call, *rest)

    def send_and_get(self, count, time):
        for _ in range(int(count) if self._name else 0):
            self.want_send(self._name, "2", "20", "1")
            want_get(self, "1", time)

    def answered_without_promise(self, pending, error, answer):
        """Such a send is not acknowledged, so the checkers must see that it may or may not count."""
        is_async = REQUEST_HEADER.unpack(pending.request).id == MsgRequest.SEND_ASYNC
        answered(self, pending, CsError.TIMEOUT if is_async and error == CsError.OK else error, answer)

    monkeypatch.setattr(MsgProgram, "_message", message_of_stream)
    monkeypatch.setattr(MsgProgram, "want_get", send_and_get)
    monkeypatch.setattr(MsgProgram, "answered", answered_without_promise)


@pytest.mark.usefixtures("streaming")
@pytest.mark.parametrize("profile", ["msg", "queues"])
@pytest.mark.parametrize("seed", range(2))
def test_streams_pass_the_checkers(profile, seed):
    result = run(make_plan(seed, profile=profile))
    assert not result.failed, f"{result.what}\n{result.crash}"
