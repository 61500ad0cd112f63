"""The limits of the gateway. docs/reference/limits.md lists them."""

from typing import Final

CONNECTIONS_MAX: Final = 1000
"""The connections of admitted clients."""
HANDSHAKES_MAX: Final = 256
"""The connections that are not admitted yet. A new one displaces the oldest."""
HANDSHAKE_TIMEOUT: Final = 5.0
REQUEST_TIMEOUT: Final = 30.0
"""The seconds for the rest of a JSON request, once its first byte has arrived."""
IDLE_TIMEOUT: Final = 600.0
"""The seconds between two JSON requests of a connection."""
SEND_TIMEOUT: Final = 30.0
"""The seconds for which a client may leave its socket or the window of a gRPC call full."""
HEADER_BYTES_MAX: Final = 16 * 1024
BODY_BYTES_MAX: Final = 3 * 1024 * 1024
"""A JSON body or a gRPC message. The store's own limit is lower, but base64 needs the room."""
JSON_REQUESTS_MAX: Final = 2000
"""The requests in one JSON body. They are decoded at once, while other clients wait."""
STREAMS_MAX: Final = 1000
"""The open gRPC calls of one connection."""
RESETS_MAX: Final = 2 * STREAMS_MAX
"""The gRPC calls that one connection may cancel in a second."""
STREAM_REQUESTS_MAX: Final = 2000
"""The unanswered requests on one watch or keep-alive stream."""
STREAM_WATCHES_MAX: Final = 2000
STREAM_BYTES_MAX: Final = 32 * 1024 * 1024
"""A stream ends if this much still waits for its client when the next answer is due."""
BUFFERED_BYTES_MAX: Final = 320 * 1024 * 1024
"""The unfinished requests and unsent answers of all clients. Beyond it, only small ones pass.

The list of all keys of a full store fits, and leaves room for the other clients.
"""
LONG_BYTES: Final = 1024 * 1024
"""A longer answer of the store is encoded only as fast as its client reads."""
KEPT_BYTES_MAX: Final = 8 * 1024 * 1024
"""The encodings of such answers that are kept after measuring them. The others are encoded a second time."""
SMALL_BYTES: Final = 16 * 1024


class Budget:
    """Counts the bytes that the gateway holds for its clients."""

    def __init__(self) -> None:
        self.used = 0

    def allows(self, held: int, more: int) -> bool:
        """Return True if a request or a stream that holds `held` bytes may take `more`."""
        return held + more <= SMALL_BYTES or self.used + more <= BUFFERED_BYTES_MAX
