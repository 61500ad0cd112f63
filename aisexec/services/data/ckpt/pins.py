"""Keeps one version of the sections of each long read, so that it needs no pause of the writers."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from math import inf

from aisexec.services.data.ckpt.limits import CKPT_IDLE_CALL_SECONDS, CKPT_PINNED_BYTES_MAX
from aisexec.services.data.ckpt.long_version import LongVersion
from aisexec.services.data.ckpt.state import Checkpoint
from aisexec_ipc.layout import Buffer


@dataclass(slots=True)
class Pinned:
    """The data that one connection is reading, by section id. It never changes."""

    sections: Mapping[bytes, Buffer | LongVersion]
    size: int
    used_at: float
    """The time of the last read, or infinity for the only copy of deleted data, which is never idle."""


class Pins:
    """The pinned sections of this node's clients. A pin shares the replica's data until that is replaced."""

    def __init__(self) -> None:
        self.by_client: dict[int, Pinned] = {}

    def pin(self, client: int, checkpoint: Checkpoint, keys: Iterable[bytes] | None, now: float) -> bool:
        """Replace a client's pins with those of the sections that exist. Return False if there is no room.

        Without `keys`, every section is pinned.
        """
        self.unpin(client)
        self.by_client[client] = _pinned(checkpoint, keys, now)
        if self._is_over_limit():
            for other, pinned in list(self.by_client.items()):
                if now - pinned.used_at > CKPT_IDLE_CALL_SECONDS:
                    self.unpin(other)
            if self._is_over_limit():
                self.unpin(client)
        return client in self.by_client

    def keep_deleted(self, client: int, checkpoint: Checkpoint, key: bytes) -> None:
        """Replace a client's pins with a section that all nodes are deleting. It is too late to refuse."""
        self.by_client[client] = _pinned(checkpoint, [key], inf)

    def _is_over_limit(self) -> bool:
        """A single read may exceed the limit, because it keeps no more than its checkpoint had."""
        everything = self.by_client.values()
        if len(everything) == 1 or sum(pinned.size for pinned in everything) <= CKPT_PINNED_BYTES_MAX:
            return False
        # The readers of one version share its memory.
        sizes = {id(data): len(data) for pinned in everything for data in pinned.sections.values()}
        return sum(sizes.values()) > CKPT_PINNED_BYTES_MAX

    def use(self, client: int, now: float) -> Mapping[bytes, Buffer | LongVersion] | None:
        """Return a client's pinned sections, or None if it has none."""
        pinned = self.by_client.get(client)
        if pinned is None:
            return None
        pinned.used_at = max(pinned.used_at, now)
        return pinned.sections

    def unpin(self, client: int) -> None:
        self.by_client.pop(client, None)


def _pinned(checkpoint: Checkpoint, keys: Iterable[bytes] | None, used_at: float) -> Pinned:
    known = checkpoint.sections
    named = known.items() if keys is None else [(key, known[key]) for key in keys if key in known]
    sections = {key: one.data if type(one.data) is bytes else one.pinned() for key, one in named}
    return Pinned(sections, sum(map(len, sections.values())), used_at)
