"""Decodes what `aisexec_ipc.kv_codec` encodes.  tests/twins/kv_reader.py is the reference."""

import struct
from typing import Any, Final, final

from aisexec_ipc.kv import Answer, Entry, Event

@final
class Reader:
    """Decodes the items of a buffer in turn.  Raises BadMessageError or ValueError if it is malformed."""

    at: Final[int]

    def __init__(self, data: bytes, at: int = 0) -> None: ...
    def fields(self, layout: struct.Struct) -> tuple[Any, ...]:
        """Read fields of a fixed size."""

    def take(self, length: int) -> bytes:
        """Read this many bytes."""

    def rest(self) -> bytes:
        """Read all that is left."""

    def entry(self) -> Entry:
        """Read what `pack_entry` has written."""

    def event(self) -> Event:
        """Read what `pack_event` has written."""

    def request(self) -> Any:
        """Read a request.  Raises RefusedError if it has too many levels or items."""

    def answer(self) -> Answer:
        """Read what `answer_pieces` has written."""
