"""Purging a queue that has messages whose contents are only on absent nodes."""

import pytest

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.msg import MsgRequest
from tests.unit.services.data.msg.support import FakeClient, Node, Ring

pytestmark = pytest.mark.tier("test")


@pytest.mark.parametrize(("is_purged", "left"), [(False, [b"old"]), (True, [])])
def test_merge_restores_a_lost_message_unless_it_was_purged(is_purged: bool, left: list[bytes]) -> None:
    first, second = Node(1), Node(2)
    Ring(first)
    client = FakeClient(first)
    assert [client.open(), client.put(b"old"), client.close()] == [CsError.OK] * 3
    Ring(first, second, synchronise=False).synchronise_only()
    first.context.ordinary.clear()  # the ring breaks before the contents are transferred
    Ring(first)
    Ring(second)
    assert second.msg.table.names[b"q"].areas[1].lost
    if is_purged:
        assert FakeClient(second).about(MsgRequest.PURGE) == CsError.OK
    assert Ring(first, second).agree()
    assert second.waiting() == left
