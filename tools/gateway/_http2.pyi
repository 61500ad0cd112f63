"""The server's side of an HTTP/2 connection, without I/O. nghttp2 does the framing, HPACK and flow control.

The library is loaded at run time, so that the build needs no headers and only the gateway needs the library.
"""

from typing import Any, Final, TypeAlias

_Headers: TypeAlias = tuple[tuple[bytes, bytes], ...]

NAME: str
"""The library's file name."""
LAYOUT: Final[dict[str, int]]
"""What this module assumes about nghttp2.h, as C expressions with their values."""

REQUEST: Final[int]
"""The client has opened a stream. The event's value is a tuple with a header's value for each of `names`."""
DATA: Final[int]
"""The value is the next bytes of a stream. The client's windows are refilled without waiting for them."""
END: Final[int]
"""The client has closed its half of a stream."""
RESET: Final[int]
"""A stream has ended before its trailers were sent."""
WINDOW: Final[int]
"""A window for sending may have grown."""
PING: Final[int]
"""The value is for `answer_ping`."""

class Http2Error(Exception):
    """The library is missing, or a connection cannot continue. The text says why."""

def load() -> None:
    """Load the library unless it is loaded. Raises Http2Error."""

class Session:
    """Every method appends the frames that it causes to the output. All of them may raise Http2Error."""

    def __init__(
        self, streams_max: int, header_bytes_max: int, window: int, names: tuple[bytes, ...]
    ) -> None:
        """Begin the output with the settings. `window` is that of the connection and of each stream.

        names: the headers that matter in a request. A missing one counts as empty.
        """

    @property
    def is_open(self) -> bool:
        """False after an error, after `close`, and once a client that has sent GOAWAY is owed nothing."""

    def receive(self, data: bytes) -> list[tuple[int, int, Any]]:
        """Return the kind, the stream and the value of each event that these bytes complete.

        An invalid frame, too many streams or too long headers end the whole connection.
        """

    def window(self, stream: int) -> int:
        """Return how many bytes the client allows on a stream now."""

    def send(self, stream: int, headers: _Headers, data: bytes, trailers: _Headers) -> None:
        """Send those of the three that are not empty. `data` must fit into the window.

        Trailers end the stream, even if the client has not closed its half.
        """

    def answer_ping(self, data: bytes) -> None:
        """Acknowledge a ping."""

    def close(self, code: int) -> None:
        """Send GOAWAY with an error code of HTTP/2."""

    @property
    def output_bytes(self) -> int: ...
    def take_output(self) -> bytes:
        """Remove and return the output."""
