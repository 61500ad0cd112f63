"""Error reporting, output and number parsing shared by the administration commands."""

from __future__ import annotations

import io
import signal
import sys
import time
from collections.abc import Callable
from typing import TYPE_CHECKING, TypeVar

from libais.errors import TryAgainError

if TYPE_CHECKING:
    import ctypes

T = TypeVar("T")

EXIT_SUCCESS = 0
EXIT_FAILURE = 1


class Failure(Exception):
    """Aborts a command with a message on standard error and an exit status."""

    def __init__(self, text: str, status: int = EXIT_FAILURE) -> None:
        super().__init__(text)
        self.status = status


def run(command: Callable[[list[str]], int], arguments: list[str] | None = None) -> int:
    """Run a command with `arguments`, or with sys.argv, and return its exit status."""
    for stream in (sys.stdout, sys.stderr):
        if isinstance(stream, io.TextIOWrapper):
            # Names and values can contain arbitrary bytes.
            stream.reconfigure(encoding="utf-8", errors="surrogateescape")
    if arguments is None:
        # Exit without a traceback on Ctrl-C and on a closed pipe, as C programs do.
        signal.signal(signal.SIGINT, signal.SIG_DFL)
        signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    try:
        return command(sys.argv[1:] if arguments is None else arguments)
    except Failure as failure:
        print_error(str(failure))
        return failure.status


def print_error(text: str) -> None:
    # Keep the order of the output when both streams go to the same place.
    sys.stdout.flush()
    print(text, file=sys.stderr)


def print_json(value: object) -> None:
    """Print one JSON document. Bytes that are not valid UTF-8 appear as surrogate escapes."""
    import json

    print(json.dumps(value, indent=2))


def escaped(data: bytes) -> str:
    """Escape bytes as corosync's tools do: printable ASCII stays, a backslash is doubled, the rest becomes
    hex.

    As in corosync, a byte above 127 is sign-extended to 32 bits.
    """
    return "".join(_escaped_byte(byte) for byte in data)


def _escaped_byte(byte: int) -> str:
    if byte == ord("\\"):
        return "\\\\"
    if ord(" ") <= byte < 0x7F:
        return chr(byte)
    return f"\\x{byte:02X}" if byte < 0x80 else f"\\x{byte | 0xFFFFFF00:08X}"


def with_retries(call: Callable[[], T], retries: int) -> T:
    """Call `call`, retrying once a second up to `retries` times while the daemon answers TRY_AGAIN."""
    for _ in range(retries):
        try:
            return call()
        except TryAgainError:
            time.sleep(1)
    return call()


def scan_signed(text: str) -> int | None:
    """Parse a leading signed 64-bit number with sscanf(3), which clamps it. Return None if there is none."""
    import ctypes

    return _scan(text, b"%lld", ctypes.c_longlong())


def scan_unsigned(text: str) -> int | None:
    """Parse a leading uint64 with sscanf(3), for which -1 is the maximum. Return None if absent."""
    import ctypes

    return _scan(text, b"%llu", ctypes.c_ulonglong())


def scan_float(text: str, *, single: bool) -> float | None:
    """Parse a leading floating-point number with sscanf(3). Return None if there is none."""
    import ctypes

    return _scan(text, b"%f", ctypes.c_float()) if single else _scan(text, b"%lf", ctypes.c_double())


def _scan(text: str, form: bytes, place: ctypes._SimpleCData[T]) -> T | None:
    import ctypes

    read = ctypes.CDLL(None).sscanf(text.encode("utf-8", "surrogateescape"), form, ctypes.byref(place))
    return place.value if read == 1 else None
