"""An operator can back up the state that a node has kept during an interrupted catch-up."""

import pytest

from aisexec.journal.backup import pack_backup
from aisexec.services.durable.codec import pack_record
from aisexec.services.durable.loader import record_of
from aisexec.services.durable.writer import STATE, VIEW
from aisexec_tools.common import stored
from tests.unit.services.support import view

INTERRUPTED = {VIEW: pack_record(view(8), 20, complete=False)}


def back_up(entries, folder, monkeypatch):
    (folder / "journal").mkdir()
    (folder / "journal" / "1").write_bytes(b"".join(pack_backup(entries, 1)))
    monkeypatch.setattr(stored, "state_directory", lambda: str(folder))
    path, warnings = str(folder / "backup"), []
    stored.backup(path, stored.DaemonStatus, warnings.append)
    return record_of(stored.read_backup(path)), warnings


def test_backup_has_the_old_state_under_its_own_view(tmp_path, monkeypatch):
    entries = INTERRUPTED | {STATE: pack_record(view(4), 10, complete=True)}
    record, (warning,) = back_up(entries, tmp_path, monkeypatch)
    assert record[:3] == (view(4), 10, True)
    assert "stale" in warning


def test_journal_without_a_complete_state_is_refused(tmp_path, monkeypatch):
    with pytest.raises(stored.Failure, match="still synchronising"):
        back_up(INTERRUPTED, tmp_path, monkeypatch)
