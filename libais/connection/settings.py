"""A dictionary that the whole cluster shares, and that survives a restart of the daemon."""

from __future__ import annotations

from collections.abc import Iterator, MutableMapping

from libais import ckpt
from libais._common.threads import threaded
from libais.connection.base import Named
from libais.connection.session import Link, Session


class Settings(Named[ckpt.Handle, ckpt.Mapping], MutableMapping[str, bytes]):
    """A mapping from str to bytes.  For its guarantees, see `libais.ckpt.Mapping`.

    Each access has the connection's timeout, which `libais.timeout` can shorten.  With asyncio, use `aget`,
    `aset`, `asetdefault`, `adelete`, `akeys` and `aitems`.
    """

    def __init__(self, session: Session, name: str, durable: bool, timeout: float | None) -> None:
        # With retry_for, the handle would give up on a read before the connection's timeout.
        link = Link(session, ckpt.Handle, lambda handle: handle.mapping(name, durable=durable), retry_for=0.0)
        super().__init__("settings", name, link, timeout)

    def __getitem__(self, key: str) -> bytes:
        what = f"reading {key!r} from {self._what}"
        return self._link.call(what, lambda mapping: mapping[key], is_read=True)

    def __setitem__(self, key: str, value: bytes) -> None:
        self._link.call(f"writing {key!r} to {self._what}", lambda mapping: mapping.__setitem__(key, value))

    def __delitem__(self, key: str) -> None:
        what = f"deleting {key!r} from {self._what}"
        self._link.call(what, lambda mapping: mapping.__delitem__(key), repeatable=False)

    def __iter__(self) -> Iterator[str]:
        keys = self._link.call(f"reading {self._what}", lambda mapping: list(iter(mapping)), is_read=True)
        return iter(keys)

    def __len__(self) -> int:
        return self._link.call(f"reading {self._what}", len, is_read=True)

    def setdefault(self, key: str, default: bytes = b"") -> bytes:
        """Return the value of `key`, after setting it to `default` if it is missing.  This is atomic."""
        what = f"writing {key!r} to {self._what}"
        return self._link.call(what, lambda mapping: mapping.setdefault(key, default))

    def snapshot(self) -> list[tuple[str, bytes]]:
        """Return the keys and values.  Unlike `items`, this skips a key that is deleted meanwhile."""
        return self._link.call(f"reading {self._what}", ckpt.Mapping.snapshot, is_read=True)

    @threaded
    def aget(self, key: str, default: bytes | None = None) -> bytes | None:
        """Return the value of `key`, or `default` if the key is missing."""
        return self.get(key, default)

    @threaded
    def akeys(self) -> list[str]:
        """Return the keys."""
        return list(iter(self))

    aitems = threaded(snapshot)
    aset = threaded(__setitem__)
    asetdefault = threaded(setdefault)
    adelete = threaded(__delitem__)
