"""A dictionary interface to a checkpoint."""

from __future__ import annotations

from collections.abc import Iterator, MutableMapping
from typing import Final

from libais._common.call_thread import awaitable
from libais._common.closing import Closing
from libais._common.sa_types import Name, decode, encode
from libais.ckpt._checkpoint import Checkpoint
from libais.ckpt._types import Attributes
from libais.errors import ExistError, NotExistError

DEFAULT: Final = Attributes(
    max_sections=16_000,
    max_section_size=16_000_000,
    max_section_id_size=256,
    checkpoint_size=256_000_000,
    retention_duration=None,
)
"""The default attributes of a mapping.  The checkpoint is kept until it is unlinked."""


class Mapping(Closing, MutableMapping[Name, bytes]):
    """A dictionary that all nodes of the cluster share.  Each key is a section of a checkpoint.

        with ckpt.Handle(retry_for=60) as handle:
            state = handle.mapping("state")
            state["position"] = b"42"

    Guarantees:

    - An assignment or deletion that has returned survives a crash of this program or this node.
    - All nodes see all changes in the same order.  Reads are local: they show every change acknowledged to a
      program on this node, and changes from other nodes shortly afterwards.
    - An assignment of up to 1,000,000 bytes is atomic.  Of several concurrent `setdefault` calls in one
      partition, exactly one wins.  `pop`, `popitem` and `update` are not atomic.
    - When a network partition heals, one side's state replaces the other's entirely.  The log names the side.

    Keys are str or bytes and must not be empty; "x" and b"x" are the same key, and iteration yields str.
    Values are bytes.  The mapping is thread-safe.  A missing key raises KeyError; other errors are those of
    `Checkpoint`.  With asyncio, use `aget`, `aset`, `asetdefault`, `adelete`, `akeys`, `aitems` and `aclose`.
    """

    def __init__(self, checkpoint: Checkpoint) -> None:
        self.checkpoint = checkpoint
        self.call_thread = checkpoint.call_thread

    def __getitem__(self, key: Name) -> bytes:
        try:
            return self.checkpoint.read(_checked(key))
        except NotExistError:
            raise KeyError(key) from None

    def __setitem__(self, key: Name, value: bytes) -> None:
        name = _checked(key)
        while True:
            try:
                self.checkpoint.section_overwrite(name, value)
                return
            except NotExistError:
                pass
            try:
                self.checkpoint.section_create(name, value)
                return
            except ExistError:
                pass

    def setdefault(self, key: Name, default: bytes = b"") -> bytes:
        """Return the value of `key`, after setting it to `default` if the key is missing."""
        name = _checked(key)
        while True:
            try:
                return self.checkpoint.read(name)
            except NotExistError:
                pass
            try:
                self.checkpoint.section_create(name, default)
                return bytes(default)
            except ExistError:
                pass

    def __delitem__(self, key: Name) -> None:
        try:
            self.checkpoint.section_delete(_checked(key))
        except NotExistError:
            raise KeyError(key) from None

    def __iter__(self) -> Iterator[str]:
        """Iterate over a snapshot of the keys, as str.  Bytes that are not UTF-8 become surrogate escapes."""
        with self.checkpoint.sections() as sections:
            for section in sections:
                yield decode(section.section_id)

    def __len__(self) -> int:
        return self.checkpoint.status_get().number_of_sections

    def __contains__(self, key: object) -> bool:
        if not isinstance(key, str | bytes) or not key:
            return False
        try:
            self.checkpoint.read(key, size=0)
        except NotExistError:
            return False
        return True

    def close(self) -> None:
        """Close the checkpoint.  Its content is kept."""
        self.checkpoint.close()

    @awaitable
    def aget(self, key: Name, default: bytes | None = None) -> bytes | None:
        """Return the value of `key`, or `default` if the key is missing."""
        return self.get(key, default)

    @awaitable
    def akeys(self) -> list[str]:
        """Return the keys."""
        return list(iter(self))

    def snapshot(self) -> list[tuple[str, bytes]]:
        """Return the keys and values.  Unlike `items`, this skips a key that is deleted meanwhile."""
        return [(key, value) for key in self if (value := self.get(key)) is not None]

    aitems = awaitable(snapshot)
    aset = awaitable(__setitem__)
    asetdefault = awaitable(setdefault)
    adelete = awaitable(__delitem__)

    async def aclose(self) -> None:
        """The asyncio form of `close`.  It follows the calls that have been started."""
        await awaitable(type(self).close)(self)

    def __repr__(self) -> str:
        return f"<libais.ckpt.Mapping {self.checkpoint.name!r}>"


def _checked(key: Name) -> bytes:
    name = encode(key)
    if not name:
        raise KeyError(key)
    return name
