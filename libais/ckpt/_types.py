"""Data types of the checkpoint API.  Sizes are in bytes and times in seconds."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Generic, TypeVar

from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.ckpt import CkptAttributes, CkptCreationFlag, CkptSection, CkptSectionState
from libais._common.sa_types import NANOSECONDS, Name, from_time, to_time

K = TypeVar("K", str, bytes)


class _Omitted(float):
    """The default retention.  It equals 0, but can be told from a 0 that the program has passed."""


@dataclass(frozen=True, slots=True)
class Attributes:
    """The attributes with which a checkpoint is created (SaCkptCheckpointCreationAttributesT).

    checkpoint_size: the limit on the data of all sections; None means max_sections * max_section_size.
    max_sections: with 1, the checkpoint has only the default section b"", which always exists.
    retention_duration: how long the checkpoint is kept after its last close; None means until it is
    unlinked.  If omitted, it is None for a durable checkpoint, and otherwise 0, except that the
    checkpoint waits a minute for the programs whose handles have ended with their daemon.
    creation_flags: when a write is acknowledged, and whether the checkpoint is COLLOCATED.
    """

    max_sections: int = 1
    max_section_size: int = 1_000_000
    max_section_id_size: int = 64
    checkpoint_size: int | None = None
    retention_duration: float | None = _Omitted()
    creation_flags: CkptCreationFlag = CkptCreationFlag.WR_ALL_REPLICAS

    def pack(self, *, durable: bool = False) -> CkptAttributes:
        """Convert the attributes to their IPC form.  `durable` selects the default retention."""
        size = self.checkpoint_size
        is_kept = durable and omits_retention(self)
        return CkptAttributes(
            checkpoint_size=self.max_sections * self.max_section_size if size is None else size,
            retention_duration=to_time(None if is_kept else self.retention_duration),
            max_section_size=self.max_section_size,
            max_section_id_size=self.max_section_id_size,
            creation_flags=self.creation_flags,
            max_sections=self.max_sections,
        )


def omits_retention(attributes: Attributes) -> bool:
    """Return True if the program has left the retention at its default."""
    return isinstance(attributes.retention_duration, _Omitted)


def attributes_of(packed: CkptAttributes) -> Attributes:
    """Convert attributes from their IPC form.  This is the inverse of `Attributes.pack`."""
    return Attributes(
        max_sections=packed.max_sections,
        max_section_size=packed.max_section_size,
        max_section_id_size=packed.max_section_id_size,
        checkpoint_size=packed.checkpoint_size,
        retention_duration=from_time(packed.retention_duration),
        creation_flags=CkptCreationFlag(packed.creation_flags),
    )


@dataclass(frozen=True, slots=True)
class Status:
    """The current attributes and usage of a checkpoint (SaCkptCheckpointDescriptorT)."""

    attributes: Attributes
    number_of_sections: int
    memory_used: int


@dataclass(frozen=True, slots=True)
class Section:
    """The description of a section, as an iteration returns it (SaCkptSectionDescriptorT).

    Times are time.time() values.  `expiration_time` is None if the section never expires.
    """

    section_id: bytes
    size: int
    expiration_time: float | None
    last_update: float
    state: CkptSectionState


def section_of(packed: CkptSection, section_id: bytes) -> Section:
    """Convert a section from its IPC form.  Raises ValueError for an unknown state."""
    return Section(
        section_id=section_id,
        size=packed.section_size,
        expiration_time=from_time(packed.expiration_time),
        last_update=packed.last_update / NANOSECONDS,
        state=CkptSectionState(packed.section_state),
    )


@dataclass(frozen=True, slots=True)
class Changes(Generic[K]):
    """What has changed since the program last asked (SaCkptChangesT).  It is false if nothing has.

    reset: discard your copy and read everything.  `changed` is then empty.
    changed: the ids of the sections, or the keys, that were written, created, deleted or have expired.
    """

    reset: bool
    changed: list[K]

    def __bool__(self) -> bool:
        return self.reset or bool(self.changed)


WritePart = tuple[Name, int, Buffer]
"""One write: (section, offset, data)."""

ReadPart = tuple[Name, int, int | None]
"""One read: (section, offset, maximum size).  A size of None reads to the end."""

WriteParts = Sequence[WritePart]
ReadParts = Sequence[ReadPart]
