"""What leaders say of themselves: a section for each name, in a checkpoint that all nodes share.

Who leads is whoever has the lock.  A value counts with its lock's number alone, so that of a leader who has
died is no harm.
"""

from __future__ import annotations

import contextlib
import struct
from typing import Final, NamedTuple

from aisexec_ipc.waiting import Waiter
from libais import ckpt
from libais.errors import CsException, ExistError, InvalidParamError, NotExistError

NAME: Final = "aisexec-leaders"
"""Of the checkpoint."""

VALUE_MAX: Final = 4096
"""Bytes that a leader may say."""

_NUMBER: Final = struct.Struct("<Q")

_ATTRIBUTES: Final = ckpt.Attributes(
    max_sections=16_384,
    max_section_size=_NUMBER.size + VALUE_MAX,
    max_section_id_size=256,
    retention_duration=600.0,
)
"""The same in all versions: nodes with others could not open it."""


class Leader(NamedTuple):
    """Who leads."""

    node: int
    pid: int
    value: bytes | None
    """What it says to all who ask; None: nothing yet."""
    since: float
    """Seconds since 1970 by its node's clock."""
    number: int
    """Of its lock: higher than those of all leaders before."""


class Values:
    """The checkpoint, opened when it is first needed."""

    def __init__(self, retry_for: float, waiter: Waiter) -> None:
        self._retry_for = retry_for
        self._waiter = waiter
        self._lock = waiter.lock()
        self._checkpoint: ckpt.Checkpoint | None = None
        self._handle: ckpt.Handle | None = None

    def _open(self) -> ckpt.Checkpoint:
        with self._lock:
            if self._checkpoint is None:
                if self._handle is None:
                    self._handle = ckpt.Handle(retry_for=self._retry_for, waiter=self._waiter)
                self._checkpoint = self._handle.open(NAME, _ATTRIBUTES)
            return self._checkpoint

    def say(self, name: bytes, number: int, value: bytes) -> None:
        """Whoever has the lock of this number; raises what checkpoints raise."""
        if len(value) > VALUE_MAX:
            raise InvalidParamError(f"leader {name!r}: its value has {len(value)} bytes, above {VALUE_MAX}")
        checkpoint = self._open()
        content = _NUMBER.pack(number) + value
        try:
            checkpoint.section_create(name, content)
        except ExistError:
            checkpoint.section_overwrite(name, content)

    def said(self, name: bytes, number: int) -> bytes | None:
        """By the leader whose lock has this number."""
        try:
            content = self._open().read(name)
        except NotExistError:
            return None
        return content[_NUMBER.size :] if content[: _NUMBER.size] == _NUMBER.pack(number) else None

    def forget(self, name: bytes) -> None:
        """By the one who leads yet."""
        with contextlib.suppress(CsException):
            self._open().section_delete(name)

    def close(self) -> None:
        """What was said is forgotten some minutes after the last one who asks."""
        with self._lock:
            if self._handle is not None:
                self._handle.close()
