"""Recovers the journals of all simulated disks, without an effect on the run."""

from __future__ import annotations

import re
from collections.abc import Collection, Mapping
from typing import Final

from aisexec.journal.recovery import Value, recover
from aisexec.services.data.ckpt import records as ckpt_records
from aisexec.services.data.kv import records as kv_records
from aisexec.services.data.kv.persistence import load_store
from aisexec.services.data.msg import records as msg_records
from aisexec.services.durable.codec import unpack_record
from aisexec.services.durable.owner import IncompleteError
from aisexec_tools.sim.cluster.disk import Disk
from aisexec_tools.sim.durable.samples import Contents, DiskImage, DiskSample, State

VIEW: Final = b"durable/view"
STATE: Final = b"durable/state"
POSITION: Final = b"durable/position"

_SERIAL: Final = re.compile(rb"message (\d+) ")


class Sampler:
    """Takes the samples of one run. It recovers a journal again only if that has changed."""

    def __init__(self) -> None:
        self._images: dict[Disk, DiskImage] = {}
        self._segments: dict[Disk, Mapping[int, bytes]] = {}

    def sample(self, at: float, disks: Mapping[int, Disk], forced_with: Collection[int]) -> DiskSample:
        """Return a sample of each node's current disk, and of the disks that have been replaced."""
        for nodeid, disk in disks.items():
            stored = disk.peek()
            if disk.is_corrupted:
                self._images[disk] = DiskImage(nodeid, is_corrupted=True)
            elif stored.segments != self._segments.get(disk):
                self._segments[disk], found = stored.segments, recover(stored)
                self._images[disk] = _image(nodeid, {} if found.damage else found.entries)
        members = tuple(self._images[disks[nodeid]] for nodeid in forced_with)
        return DiskSample(at, tuple(self._images.values()), members)


def _image(nodeid: int, entries: Mapping[bytes, Value]) -> DiskImage:
    if VIEW not in entries:
        return DiskImage(nodeid)
    view, position, is_complete = unpack_record(entries[VIEW])
    newest = view.number
    if not is_complete and STATE in entries:
        view, position, is_complete = unpack_record(entries[STATE])
    position = max(position, int.from_bytes(entries.get(POSITION, b""), "little"))
    try:
        state = State(view.number, position, _contents(entries)) if is_complete else None
    except (IncompleteError, KeyError, ValueError):
        state = None
    return DiskImage(nodeid, newest, state)


def _contents(entries: Mapping[bytes, Value]) -> Contents:
    def with_prefix(prefix: bytes) -> dict[bytes, Value]:
        return {key: value for key, value in entries.items() if key.startswith(prefix)}

    sections = {
        (checkpoint.name.decode(), key): bytes(section.data or b"")
        for checkpoint in ckpt_records.load_checkpoints(with_prefix(ckpt_records.PREFIX), 0.0)
        for key, section in checkpoint.sections.items()
    }
    queues = msg_records.load_queues(with_prefix(msg_records.PREFIX))
    items = (item for queue, _ in queues for area in queue.areas for item in area.messages)
    messages = {int(found[1]) for found in map(_SERIAL.search, items) if found}
    if not (of_store := with_prefix(kv_records.PREFIX)):
        return Contents({}, 0, sections, messages)
    store = load_store(of_store)
    keys = {entry.key: entry.mod_revision for entry in store.entries.values()}
    return Contents(keys, store.revision, sections, messages)
