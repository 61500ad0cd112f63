"""A write that was sent in an earlier ring stays in doubt, because an absent node may have applied it."""

from unittest.mock import Mock

import pytest

from aisexec.services.base.messages import PROTOCOL_LEVEL
from aisexec.services.base.service import Client
from aisexec.services.data.kv.calls import Calls
from aisexec.services.data.kv.messages import Function
from aisexec.services.data.kv.watches import Caller
from aisexec_ipc import kv


@pytest.mark.parametrize("event", [Calls.on_quorum_lost, Calls.on_store_replaced])
def test_write_that_waits_to_be_sent_again_is_neither_refused_nor_repeated(event):
    fail = Mock()
    calls = Calls(Mock(now=0.0, protocol_level=PROTOCOL_LEVEL), fail)
    calls.pipelines.add(Client(1, 1, 0, 0))
    calls.add(Caller(1, 1), kv.Put(b"k"), Function.WRITE, b"")
    calls.unsent.popitem()[1].is_sent = True
    calls.send_again()
    event(calls)
    fail.assert_called_once_with(Caller(1, 1), kv.Error.TIMEOUT)
    assert not calls.unsent
