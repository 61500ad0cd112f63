"""Fuzz the gateway's gRPC connection, from the bytes of HTTP/2 to the requests for the store."""

from __future__ import annotations

import random
from collections.abc import Sequence
from typing import TYPE_CHECKING
from unittest.mock import patch

from h2.connection import H2Connection
from h2.settings import SettingCodes

from aisexec_tools.gateway import grpc_server
from tests.fuzz.flat import mutate_binary
from tests.gateway.clients import encode, request_headers
from tests.gateway.offline import Offline
from tests.twins import grpc_call

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

SECONDS = 2.0


def _outputs(data: bytes, size: int) -> list[object]:
    """Return the store's requests and the connection's output after each read of this size."""
    gateway, outputs = Offline(), list[object]()
    for at in range(0, len(data), size):
        gateway.connection.on_received(data[at : at + size])
        outputs += [request for request, _ in gateway.calls]
        gateway.answer()
        outputs.append(gateway.output())
        if gateway.connection.is_finished():
            break
    gateway.connection.close()
    assert gateway.budget.used == 0
    return outputs


def fuzz(data: bytes) -> None:
    """Check that no input raises an exception, that all memory is given back, and that the twin agrees."""
    for size in (len(data) or 1, 7):
        compiled = _outputs(data, size)
        with patch.object(grpc_server, "dispatch", grpc_call.dispatch):
            assert _outputs(data, size) == compiled


def _seed(path: str, request: dict[str, object], window: int) -> bytes:
    client = H2Connection()
    client.initiate_connection()
    client.update_settings({SettingCodes.INITIAL_WINDOW_SIZE: window})
    message = encode(path, request)
    for stream in (1, 3, 5):
        client.send_headers(stream, [*request_headers(path), ("grpc-timeout", "5S")])
        client.send_data(stream, message[:3], pad_length=2)
        client.send_data(stream, message[3:], end_stream=stream < 5)
        client.ping(bytes(8))
    client.reset_stream(3)
    client.increment_flow_control_window(100, 1)
    client.send_headers(5, [("trailer", "1")], end_stream=True)
    client.close_connection()
    return client.data_to_send()


def seeds() -> Sequence[bytes]:
    """Return connections with each kind of frame, and with windows that hold answers back."""
    key = {"key": "YQ=="}
    calls = {"kv/put": key, "kv/txn": {"success": [{"request_range": key}]}, "watch": {"create_request": key}}
    return [_seed(path, request, window) for path, request in calls.items() for window in (4, 65535)]


def mutate(data: bytes, rng: random.Random) -> bytes:
    """Change lengths, flags, streams and messages."""
    return mutate_binary(data, rng)


def inputs() -> SearchStrategy[bytes]:
    """Generate damaged connections and random bytes."""
    from tests.fuzz.strategies import damaged, mixed

    return mixed(damaged(seeds(), mutate))
