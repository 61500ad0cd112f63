"""Decodes the short messages of a process group for a client, without running bytecode."""

from collections.abc import Callable
from typing import Generic, TypeVar

_E = TypeVar("_E")

class Reader(Generic[_E]):
    """A shortcut in front of a complete decoder, which gives the same results.

    kind: the dataclass of a message, with the fields `group`, `nodeid`, `pid` and `message`.
    decode_other: gets every event that is not a well-formed DELIVER in one piece.
    """

    def __init__(self, kind: type[_E], decode_other: Callable[[bytes], _E | None]) -> None: ...
    def decode(self, message: bytes) -> _E | None:
        """Return the event in `message`.  Raises the errors of `decode_other`."""
