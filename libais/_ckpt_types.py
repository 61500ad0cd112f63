"""What checkpoints are made of, as Python programs see it.  Sizes are bytes, times are seconds."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from aisexec_ipc.layout import Buffer
from aisexec_ipc.layouts.ckpt import CkptAttributes, CkptCreationFlag, CkptSection, CkptSectionState
from libais._sa_types import NANOSECONDS, Name, from_time, to_time


@dataclass(frozen=True, slots=True)
class Attributes:
    """What a checkpoint is created with (SaCkptCheckpointCreationAttributesT).

    checkpoint_size: of all sections' data together; None: as much as the sections may hold.
    max_sections: 1 means that there is only the default section, b"", which is there from the beginning.
    retention_duration: how long it is kept after the last close, None for ever.
    creation_flags: when writes return, and COLLOCATED.
    """

    max_sections: int = 1
    max_section_size: int = 1_000_000
    max_section_id_size: int = 64
    checkpoint_size: int | None = None
    retention_duration: float | None = 0.0
    creation_flags: CkptCreationFlag = CkptCreationFlag.WR_ALL_REPLICAS

    def pack(self) -> CkptAttributes:
        """As it goes over the border."""
        size = self.checkpoint_size
        return CkptAttributes(
            checkpoint_size=self.max_sections * self.max_section_size if size is None else size,
            retention_duration=to_time(self.retention_duration),
            max_section_size=self.max_section_size,
            max_section_id_size=self.max_section_id_size,
            creation_flags=self.creation_flags,
            max_sections=self.max_sections,
        )


def attributes_of(packed: CkptAttributes) -> Attributes:
    """Inverse of `Attributes.pack`."""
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
    """A checkpoint now (SaCkptCheckpointDescriptorT)."""

    attributes: Attributes
    number_of_sections: int
    memory_used: int


@dataclass(frozen=True, slots=True)
class Section:
    """A section as an iteration met it (SaCkptSectionDescriptorT); moments as time.time() gives them.

    expiration_time: None for never.
    """

    section_id: bytes
    size: int
    expiration_time: float | None
    last_update: float
    state: CkptSectionState


def section_of(packed: CkptSection, section_id: bytes) -> Section:
    """From what came over the border; ValueError for a state that nobody knows."""
    return Section(
        section_id=section_id,
        size=packed.section_size,
        expiration_time=from_time(packed.expiration_time),
        last_update=packed.last_update / NANOSECONDS,
        state=CkptSectionState(packed.section_state),
    )


WritePart = tuple[Name, int, Buffer]
"""Of a write: section, offset in it, data."""

ReadPart = tuple[Name, int, int | None]
"""Of a read: section, offset in it, bytes at most; None: all that is there."""

WriteParts = Sequence[WritePart]
ReadParts = Sequence[ReadPart]
