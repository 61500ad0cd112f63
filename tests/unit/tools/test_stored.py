"""`aisctl state` on files: old backups stay readable, and bad ones are refused with a reason."""

from __future__ import annotations

from pathlib import Path

import pytest

from aisexec.journal.backup import pack_backup
from aisexec.services.data.kv import records
from aisexec.services.data.kv.store import Stamp, Store
from aisexec.services.durable.codec import unpack_origin, unpack_record
from aisexec.services.durable.writer import VIEW
from aisexec.services.failover.amf.table.attributes import (
    Attribute,
    AttributeKey,
    Attributes,
    pack_persistent,
    unpack_attributes,
)
from aisexec_ipc.kv import REVISION_JUMP
from aisexec_ipc.kv_codec import pack_entry
from aisexec_tools.aisctl import state
from aisexec_tools.aisctl.main import main
from aisexec_tools.common import stored
from aisexec_tools.common.stored import items, read_backup
from tests.harness.released import OLD_BACKUP

pytestmark = pytest.mark.tier("test")


def test_the_first_format_is_readable() -> None:
    entries = read_backup(str(OLD_BACKUP))
    view, _, whole = unpack_record(entries[VIEW])
    assert (whole, view.members) == (True, {1, 2, 3})
    checkpoint, queue = items(entries)
    assert {part.name: part.data[:10] for part in checkpoint.parts} == {
        b"a": b"message 7 ",
        b"b": b"message 2 ",
    }
    assert [part.data[:10] for part in queue.parts] == [b"message 3 ", b"message 4 ", b"message 5 "]


def test_list_and_show_print_the_backup(capsysbinary: pytest.CaptureFixture[bytes]) -> None:
    assert main(["state", "list", "--file", str(OLD_BACKUP)]) == 0
    assert b"checkpoint  2      320" in capsysbinary.readouterr().out
    assert main(["state", "show", "one", "a", "--file", str(OLD_BACKUP)]) == 0
    assert capsysbinary.readouterr().out == b"message 7 .........."


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (b"", "not a backup"),
        (b"[Unit]\n" * 200, "not a backup"),
        (OLD_BACKUP.read_bytes()[:-512], "truncated"),
        (OLD_BACKUP.read_bytes().replace(b"message 7 ", b"message 8 "), "damaged"),
    ],
)
def test_a_bad_file_is_refused(
    content: bytes, expected: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "backup"
    path.write_bytes(content)
    assert main(["state", "list", "--file", str(path)]) == 1
    assert expected in capsys.readouterr().err
    assert main(["state", "list", "--file", str(tmp_path / "none")]) == 1
    assert "No such file" in capsys.readouterr().err


def test_stale_node_warns_and_never_overwrites_a_backup_with_an_empty_one(tmp_path, monkeypatch, capsys):
    backup = tmp_path / "backup"
    backup.write_bytes(b"of yesterday")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(stored, "state_directory", lambda: str(tmp_path))
    monkeypatch.setattr(state, "query_daemon", lambda: stored.DaemonStatus(stale_because="has no quorum"))
    (tmp_path / stored.LOCK_NUMBERS).write_bytes(b"1")
    assert main(["state", "backup", "--yes", str(backup)]) == 1
    assert "has no durable state and has no quorum" in capsys.readouterr().err
    assert backup.read_bytes() == b"of yesterday"

    assert main(["state", "restore", "--yes", str(OLD_BACKUP)]) == 0
    assert main(["state", "backup", "--yes", str(backup)]) == 0
    assert "may be stale: this node has no quorum" in capsys.readouterr().err

    monkeypatch.setattr(state, "query_daemon", lambda: stored.DaemonStatus(is_catching_up=True))
    assert main(["state", "backup", "--yes", str(backup)]) == 1
    assert "still catching up" in capsys.readouterr().err


def backup_with_a_store(path, head=None):
    store = Store()
    store.cluster, store.stamp = 7, Stamp(4, 5, 6)
    store.put(b"a\x1b\xff", b"\0one", 0)
    store.commit()
    entries = read_backup(str(OLD_BACKUP))
    entries[records.HEAD_KEY] = records.pack_head(store) if head is None else head
    entries.update({records.KEY_PREFIX + key: pack_entry(entry) for key, entry in store.entries.items()})
    path.write_bytes(b"".join(pack_backup(entries, 1)))
    return str(path)


def test_the_store_is_listed_and_shown(tmp_path, capsysbinary):
    file = backup_with_a_store(tmp_path / "backup")
    assert stored.summary(items(read_backup(file))) == "1 checkpoints, 1 queues and 1 keys"
    assert main(["state", "list", "--file", file]) == 0
    assert capsysbinary.readouterr().out.splitlines()[-1].split() == [b"kv", b"store", b"1", b"4"]
    assert main(["state", "show", "kv", "--file", file]) == 0
    assert capsysbinary.readouterr().out.split()[-3:] == [rb"a\x1b\udcff", b"4", rb"\x00one"]
    assert main(["state", "show", "kv", "a\x1b\udcff", "--file", file]) == 0
    assert capsysbinary.readouterr().out == b"\0one"


@pytest.mark.parametrize("now", [0, 1_800_000_000])
def test_a_restore_advances_the_store_even_with_a_wrong_clock(tmp_path, monkeypatch, now):
    file = backup_with_a_store(tmp_path / "backup")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(stored, "state_directory", lambda: str(tmp_path))
    monkeypatch.setattr(stored.time, "time_ns", lambda: now * 10**9)
    stored.restore(file)
    entries, before = dict(stored.read(None)), read_backup(file)
    store = records.empty_store(entries.pop(records.HEAD_KEY))
    assert store.revision == (now * 10**9 or 2 + REVISION_JUMP)
    assert (store.stamp, store.cluster != 7) == (Stamp(4, 5, 6), True)
    record = entries.pop(stored.VIEW)
    assert unpack_record(record) == unpack_record(before[stored.VIEW])
    assert unpack_origin(record).is_restored
    assert all(value == before[key] for key, value in entries.items())
    assert items(stored.read(None)) == items(before)


def test_a_restore_that_is_not_confirmed_changes_nothing(tmp_path, monkeypatch):
    file = backup_with_a_store(tmp_path / "backup")
    monkeypatch.setattr(stored, "state_directory", lambda: str(tmp_path))

    def decline(found):
        raise stored.Failure(stored.summary(found))

    with pytest.raises(stored.Failure, match="1 queues and 1 keys"):
        stored.restore(file, decline)
    assert [one.name for one in tmp_path.iterdir()] == ["backup"]


@pytest.mark.parametrize("head", [b"short", b"\3" + bytes(records.HEAD.size)], ids=["short", "newer"])
def test_an_unreadable_store_is_not_restored(tmp_path, monkeypatch, capsys, head):
    file = backup_with_a_store(tmp_path / "backup", head)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(stored, "state_directory", lambda: str(tmp_path))
    assert main(["state", "restore", "--yes", file]) == 1
    assert "lacks a readable key-value store" in capsys.readouterr().err
    assert [one.name for one in tmp_path.iterdir()] == ["backup"]


@pytest.mark.parametrize("has_record", [False, True])
def test_restore_takes_no_word_about_replicas_from_the_backup(tmp_path, monkeypatch, has_record):
    """A backup of release 1.4.0 has only the agent's attributes, and a later one also the record."""
    record = AttributeKey(0, "aisexec-replicas-db", True)
    status = AttributeKey(2, "db.pgsql-data-status", True)
    saved = Attributes({status: Attribute("LATEST", 5)})
    saved |= {record: Attribute("[2, [2], [2], false]", 5)} if has_record else {}
    entries = {**read_backup(str(OLD_BACKUP)), b"file/amf_attributes": pack_persistent(saved)}
    (tmp_path / "backup").write_bytes(b"".join(pack_backup(entries, 1)))
    (tmp_path / "corosync.conf").write_text("totem {\n version: 2\n}\n")
    monkeypatch.setenv("COROSYNC_MAIN_CONFIG_FILE", str(tmp_path / "corosync.conf"))
    monkeypatch.chdir(tmp_path)

    def restored(name, service, own=b""):
        (tmp_path / "amf.conf").write_text(f"service db {{\n agent = ocf:heartbeat:pgsql\n {service}\n}}\n")
        (tmp_path / name).mkdir()
        if own:
            (tmp_path / name / "amf_attributes").write_bytes(own)
        monkeypatch.setattr(stored, "state_directory", lambda: str(tmp_path / name))
        assert len(stored.restore(str(tmp_path / "backup"))) == 2
        return unpack_attributes((tmp_path / name / "amf_attributes").read_bytes())

    new = restored("new", "standby = all")
    assert {key: one.value for key, one in new.items()} == {record: "[0, [], [], false]"}
    own = Attributes({record: Attribute("[1, [1], [1], false]", 9), status: Attribute("DISCONNECT", 9)})
    assert restored("old", "standby = all", pack_persistent(own)) == own
    assert has_record or restored("without replicas", "") == saved


@pytest.mark.parametrize("section", ["", "kv {\n leader_key: leader\n}\n"], ids=["plain", "leader_key"])
def test_restore_warns_that_the_leader_key_is_outdated(tmp_path, monkeypatch, capsys, section):
    (tmp_path / "corosync.conf").write_text(f"totem {{\n version: 2\n}}\n{section}")
    monkeypatch.setenv("COROSYNC_MAIN_CONFIG_FILE", str(tmp_path / "corosync.conf"))
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(stored, "state_directory", lambda: str(tmp_path))
    assert main(["state", "restore", "--yes", backup_with_a_store(tmp_path / "backup")]) == 0
    assert ("Patroni after a restore" in capsys.readouterr().out) == bool(section)
