"""The protocol between a SAM process and its supervisor, over two pipes."""

from __future__ import annotations

import os
import struct
from enum import IntEnum
from typing import Final

from aisexec_ipc.errors import CsError
from libais.errors import LibraryError, from_code
from libais.limits import SAM_DATA_MAX

_NUMBER: Final = struct.Struct("=q")


class Command(IntEnum):
    """The first byte of a command from the process.  All but BEAT and MARK_FAILED get a numeric reply."""

    START = 0
    STOP = 1
    BEAT = 2
    DATA_STORE = 3
    WARN_SIGNAL_SET = 4
    MARK_FAILED = 5


class Pipes:
    """One side's ends of the two pipes.  A child process closes its copies when it calls exec or exits."""

    def __init__(self, reading: int, writing: int) -> None:
        self.reading = reading
        self.writing = writing

    def close(self) -> None:
        os.close(self.reading)
        os.close(self.writing)

    def send(self, data: bytes) -> None:
        """Write all of `data`.  Raises BrokenPipeError if the peer has exited."""
        view = memoryview(data)
        while view:
            view = view[os.write(self.writing, view) :]

    def receive(self, size: int) -> bytes:
        """Read exactly `size` bytes, or fewer if the peer has exited."""
        data = bytearray()
        while len(data) < size:
            part = os.read(self.reading, size - len(data))
            if not part:
                break
            data += part
        return bytes(data)

    def send_number(self, number: int) -> None:
        """Send a number: a signal, a length or a reply code."""
        self.send(_NUMBER.pack(number))

    def receive_number(self) -> int | None:
        """Receive a number, or return None if the peer has exited."""
        data = self.receive(_NUMBER.size)
        return int(_NUMBER.unpack(data)[0]) if len(data) == _NUMBER.size else None

    def receive_data(self) -> bytes | None:
        """Receive length-prefixed data.  Return None if the peer has exited or the length is invalid."""
        size = self.receive_number()
        if size is None or not 0 <= size <= SAM_DATA_MAX:
            return None
        data = self.receive(size)
        return data if len(data) == size else None

    def ask(self, what: str, command: Command, data: bytes = b"") -> None:
        """Send a command and await its reply. Raises the reply's error, or LibraryError without a reply."""
        try:
            self.send(bytes([command]) + data)
            answer = self.receive_number()
        except OSError as error:
            raise LibraryError(f"{what}: the supervisor is gone ({error.strerror})") from None
        if answer is None:
            raise LibraryError(f"{what}: the supervisor is gone")
        if answer != CsError.OK:
            raise from_code(answer, f"{what}: the supervisor's request failed")

    def notify(self, what: str, command: Command) -> None:
        """Send a command that has no reply.  Raises LibraryError if the supervisor has exited."""
        try:
            self.send(bytes([command]))
        except OSError as error:
            raise LibraryError(f"{what}: the supervisor is gone ({error.strerror})") from None


def pack_number(number: int) -> bytes:
    """Encode a number as `send_number` does."""
    return _NUMBER.pack(number)


def pair() -> tuple[Pipes, Pipes]:
    """Create the two pipes, and return the process's ends and the supervisor's ends."""
    reading, answering = os.pipe()
    try:
        listening, writing = os.pipe()
    except OSError:
        os.close(reading)
        os.close(answering)
        raise
    return Pipes(reading, writing), Pipes(listening, answering)
