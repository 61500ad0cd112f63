"""A call that cannot be repeated raises ConnectionError if the daemon exits during it."""

from __future__ import annotations

import asyncio

import pytest

import libais
from aisexec_tools.testing import dev_node
from libais import cpg, evt
from libais.errors import BadHandleError
from tests.harness.wait import wait_until

TIMEOUT = 60.0
LONG = bytes(2 << 20)
"""A message that is sent in fragments."""

CALLS = {
    "publish": (evt.Handle, lambda channel, group: channel.publish(b"")),
    "send": (cpg.Handle, lambda channel, group: group.send(LONG)),
    "asend": (cpg.Handle, lambda channel, group: asyncio.run(group.asend(LONG))),
}


@pytest.mark.tier("ci")
@pytest.mark.parametrize(("kind", "call"), CALLS.values(), ids=list(CALLS))
def test_call_whose_handle_the_watcher_has_closed(monkeypatch, kind, call):
    request = kind._request

    def request_after_exit(handle, *arguments, **options):
        node.stop()
        wait_until(lambda: handle.closed, TIMEOUT, "the connection's thread has closed the handle")
        return request(handle, *arguments, **options)

    with dev_node() as node, node.selected(), libais.connect(timeout=TIMEOUT) as cluster:
        channel, group = cluster.events("news"), cluster.group("chat")
        monkeypatch.setattr(kind, "_request", request_after_exit)
        with pytest.raises(ConnectionError, match="the daemon exited"):
            call(channel, group)
        monkeypatch.undo()
        cluster.close()
        with pytest.raises(BadHandleError, match="it is closed"):
            call(channel, group)
