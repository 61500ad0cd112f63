"""A program connects while the daemon stops, or to one that is too old."""

from __future__ import annotations

import os
import signal
import socket
import subprocess
import sys
from pathlib import Path

import pytest

import libais
from aisexec_ipc import client
from aisexec_ipc.addresses import DIRECTORY_VARIABLE
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import CONNECT_RESPONSE, CONNECTION_TYPE_SHM, KEEPS_BACKLOGS
from aisexec_ipc.limits import MESSAGE_SIZE
from aisexec_tools.testing import dev_node

pytestmark = pytest.mark.tier("ci")

TIMEOUT = 60.0

INITIALIZE = """
import ctypes, sys
handle, version = ctypes.c_uint64(), ctypes.create_string_buffer(b"B\\1\\1")
sys.exit(ctypes.CDLL(sys.argv[1]).saCkptInitialize(ctypes.byref(handle), None, version))
"""


def test_program_connects_to_the_next_daemon_if_the_first_stops_after_its_answer(monkeypatch):
    open_rings = client._open_rings

    def restart_first(*arguments):
        monkeypatch.setattr(client, "_open_rings", open_rings)
        node.restart()
        return open_rings(*arguments)

    with dev_node() as node, node.selected():
        monkeypatch.setattr(client, "_open_rings", restart_first)
        with libais.connect(timeout=TIMEOUT) as cluster:
            cluster.kv.put("key", "value")
        assert client._open_rings is open_rings


@pytest.mark.parametrize(
    ("answers", "stops", "mark", "expected"),
    [
        (False, True, KEEPS_BACKLOGS, CsError.TRY_AGAIN),
        (True, True, KEEPS_BACKLOGS, CsError.TRY_AGAIN),
        (True, False, KEEPS_BACKLOGS, CsError.LIBRARY),
        (True, False, 0, CsError.VERSION),
    ],
)
def test_c_library_reports_a_daemon_that_stops_like_one_that_is_not_running(
    answers, stops, mark, expected, tmp_path_factory
):
    directory = tmp_path_factory.mktemp("mock")
    missing = os.fsencode(directory / "ring")
    answer = CONNECT_RESPONSE.unpack(bytes(CONNECT_RESPONSE.size))._replace(
        connection_type=CONNECTION_TYPE_SHM, max_msg_size=MESSAGE_SIZE, connection=mark << 32, request=missing
    )
    command = [sys.executable, "-c", INITIALIZE, Path(libais.get_library_dir(), "libais.so.1")]
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(directory / "ckpt"))
        listener.listen()
        listener.settimeout(TIMEOUT)
        program = subprocess.Popen(command, env={**os.environ, DIRECTORY_VARIABLE: str(directory)})
        with listener.accept()[0] as connection:
            connection.recv(1024)
            program.send_signal(signal.SIGSTOP)  # it must not read the answer before the daemon has stopped
            os.waitpid(program.pid, os.WUNTRACED)
            if answers:
                connection.sendall(CONNECT_RESPONSE.pack(answer))
            if stops:
                connection.close()
            program.send_signal(signal.SIGCONT)
            assert program.wait(TIMEOUT) == expected
