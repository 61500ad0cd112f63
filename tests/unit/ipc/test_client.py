"""Tests the client's error messages when it cannot connect."""

from __future__ import annotations

import errno
import socket

import pytest

from aisexec_ipc import client
from aisexec_ipc.connection import IpcError


@pytest.mark.parametrize(
    ("runs", "code", "text"), [(True, errno.ENOSYS, "too old"), (False, errno.ECONNREFUSED, "start")]
)
def test_missing_service_is_distinguished_from_missing_daemon(
    runs: bool, code: int, text: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def open_socket(service: str) -> socket.socket:
        if runs and service == "cfg":
            return socket.socket(socket.AF_UNIX)
        raise IpcError(errno.ECONNREFUSED, f"no daemon offers {service}: start it")

    monkeypatch.setattr(client, "_open_socket", open_socket)
    with pytest.raises(IpcError, match=text) as caught:
        client.connect("new")
    assert caught.value.errno == code
