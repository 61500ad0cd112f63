"""The requests that go into a batch of locks."""

from __future__ import annotations

from unittest.mock import Mock

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_response
from aisexec_ipc.layouts.lck import LckRequest
from libais.lck import Lock, Mode
from libais.lck._batcher import Batcher, Part
from libais.lck._waiters import Outcome


def request_for(name, number):
    return Part(Lock(Mock(), number, number, name, Mode.EXCLUSIVE, 1), Outcome(Mock()), is_release=False)


def test_request_that_was_withdrawn_in_the_queue_is_not_sent():
    """Its caller sends no unlock, so a grant would last until the program ends."""

    def call(batch):
        sent.extend(name for name in (b"withdrawn", b"wanted") if name in batch)
        return pack_response(LckRequest.BATCH, CsError.OK) + bytes([CsError.OK]) * len(sent)

    sent = []
    withdrawn, wanted = request_for(b"withdrawn", 1), request_for(b"wanted", 2)
    withdrawn.lock._released = True
    Batcher(Mock(call=call), Mock(retired={}), {})._send([withdrawn, wanted])
    assert sent == [b"wanted"]
    assert (withdrawn.outcome.is_taken, wanted.outcome.is_taken) == (False, True)
