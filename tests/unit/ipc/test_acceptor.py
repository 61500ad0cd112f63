"""The order in which the daemon accepts the clients of its services."""

from __future__ import annotations

import errno
import select
import socket
from contextlib import ExitStack, closing
from unittest import mock

from aisexec_ipc.addresses import DIRECTORY_VARIABLE
from aisexec_ipc.layouts.headers import CONNECT_ID, CONNECT_REQUEST, ConnectRequest
from aisexec_ipc.limits import CONNECTIONS_PER_TURN, MESSAGE_SIZE
from aisexec_ipc.server.acceptor import Acceptor


def test_clients_of_one_service_do_not_keep_those_of_another_from_connecting(tmp_path_factory, monkeypatch):
    directory = tmp_path_factory.mktemp("sockets")
    monkeypatch.setenv(DIRECTORY_VARIABLE, str(directory))
    host = mock.MagicMock()
    host.admit.return_value = errno.EAGAIN
    with ExitStack() as stack:
        epoll = stack.enter_context(select.epoll())
        acceptor = stack.enter_context(closing(Acceptor(["busy", "other"], epoll, host, mock.Mock())))
        for service in *["busy"] * 5 * CONNECTIONS_PER_TURN, "other":
            client = stack.enter_context(socket.socket(socket.AF_UNIX))
            client.connect(str(directory / service))
            client.send(CONNECT_REQUEST.pack(ConnectRequest(CONNECT_ID, CONNECT_REQUEST.size, MESSAGE_SIZE)))
        for _ in range(2):
            acceptor.start_turn()
            for fd, _ in epoll.poll(0):
                acceptor.ready(fd)
    assert {call.args[0] for call in host.admit.call_args_list} == {"busy", "other"}
