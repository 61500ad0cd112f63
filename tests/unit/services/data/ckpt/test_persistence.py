"""Durable checkpoints on a real journal: what a power cut leaves while a deletion waits in the backlog."""

from types import SimpleNamespace

from aisexec.journal.journal import Journal
from aisexec.journal.recovery import recover
from aisexec.services.data.ckpt import persistence as module
from aisexec.services.data.ckpt.messages import CheckpointId
from aisexec.services.data.ckpt.persistence import Persistence
from aisexec.services.data.ckpt.records import PREFIX, load_checkpoints
from aisexec.services.data.ckpt.registry import Registry
from aisexec.services.data.ckpt.state import Checkpoint, Section
from aisexec_ipc.layouts.sa import TIME_END
from tests.unit.journal.disk import Disk, small  # noqa: F401
from tests.unit.services.data.ckpt.support import ATTRIBUTES
from tests.unit.services.support import StageContext

SECTIONS = {b"%d" % number: b"data" for number in range(5)}
OTHER = bytes(3000)


def checkpoints_on(disk):
    entries = {key: value for key, value in recover(disk.stored()).entries.items() if key.startswith(PREFIX)}
    return [{key: one.data for key, one in found.sections.items()} for found in load_checkpoints(entries, 0)]


def test_overdue_compaction_keeps_the_sections_until_the_head_is_deleted(monkeypatch):
    monkeypatch.setattr(module, "DELETED_AT_ONCE", 1)
    context, disk = StageContext(), Disk()
    journal = Journal(lambda key: persistence.value_of(key) if key.startswith(PREFIX) else OTHER)
    service = SimpleNamespace(journal=journal, is_writable=True, join=lambda owner: None, changed=lambda: 0)
    registry, outbox = Registry(context.slices.free), SimpleNamespace(transitional=False, safe=False)
    persistence = Persistence(context, registry, outbox, service, None, None)
    checkpoint = Checkpoint(CheckpointId(1, 1), b"c", ATTRIBUTES._replace(retention_duration=TIME_END))
    checkpoint.sections = {key: Section(data, len(data), TIME_END) for key, data in SECTIONS.items()}
    registry.table.add(checkpoint)
    persistence.add(checkpoint)
    persistence.finish_batch()

    def advance():
        disk.carry_out(journal.take())
        journal.done()

    while not journal._is_overdue():
        while journal.bytes_waiting < 3 * len(OTHER):  # the disk is always some batches behind
            # The head and the section that is deleted first thus leave the oldest segment.
            checkpoint.last_update += 1
            persistence.overwritten(checkpoint, b"4")
            persistence.finish_batch()
            journal.put(b"other", OTHER)
            journal.end_batch()
        advance()
    registry.unlink(b"c", 1, 2, 0)
    journal.end_batch()
    while journal.synced < journal.lsn:
        assert checkpoints_on(disk) == [SECTIONS]
        advance()
    assert checkpoints_on(disk) == []
