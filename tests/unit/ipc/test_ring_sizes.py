"""A client asks for a size for each ring, in fields of the handshake that older daemons ignore."""

import os

import pytest

from aisexec_ipc import client
from aisexec_ipc.layouts.headers import CONNECT_ID, CONNECT_REQUEST, ConnectResponse
from aisexec_ipc.limits import MESSAGE_SIZE, MESSAGE_SIZE_MIN
from aisexec_ipc.ring_sizes import RingSizes, pack_request, requested_sizes
from aisexec_ipc.ringset import Credentials, RingSet

ASKED = RingSizes(100_000, 0, 2**32 - 1)
GRANTED = RingSizes(100_000, MESSAGE_SIZE_MIN, MESSAGE_SIZE)


def test_request_keeps_the_fields_that_older_daemons_read():
    data = pack_request(MESSAGE_SIZE, ASKED)
    request = CONNECT_REQUEST.unpack(data)
    assert (len(data), request.id, request.max_msg_size) == (CONNECT_REQUEST.size, CONNECT_ID, MESSAGE_SIZE)
    assert requested_sizes(data).within(MESSAGE_SIZE) == GRANTED


def test_uninitialised_padding_is_no_request():
    data = bytearray(CONNECT_REQUEST.struct.pack(CONNECT_ID, CONNECT_REQUEST.size, MESSAGE_SIZE))
    data[4:8] = data[12:16] = data[20:24] = b"\x01\x02\x00\x00"
    assert requested_sizes(bytes(data)) is None


@pytest.mark.parametrize("granted", [GRANTED, None], ids=["granted", "ignored"])
def test_client_opens_the_rings_that_it_has_got(tmp_path, granted):
    own = Credentials(os.getpid(), os.getuid(), os.getgid())
    made = RingSet.create(str(tmp_path), "kv", own, 5, MESSAGE_SIZE, sizes=granted)
    names = (made.base(kind).encode() for kind in ("request", "response", "event"))
    rings = client._open_rings(ConnectResponse(CONNECT_ID, 0, 0, 1, MESSAGE_SIZE, 1, *names), "kv", ASKED)
    assert [ring.max_msg_size for ring in rings] == list(granted or [MESSAGE_SIZE] * 3)
    for ring in rings:
        ring.close()
    made.close()
