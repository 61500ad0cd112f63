"""aisexec-state on files: old backups stay readable, and bad ones are refused with a reason."""

from __future__ import annotations

from pathlib import Path

import pytest

from aisexec.services.durable.codec import unpack_record
from aisexec.services.durable.writer import VIEW
from tools import state, stored
from tools.stored import items, read_backup

OLD = Path(__file__).parents[2] / "released" / "state-format-1"
"""A backup that release 1.1.0 wrote on one of three nodes."""


def test_the_first_format_is_readable() -> None:
    entries = read_backup(str(OLD))
    view, _, whole = unpack_record(entries[VIEW])
    assert (whole, view.members) == (True, {1, 2, 3})
    checkpoint, queue = items(entries)
    assert {part.name: part.data[:10] for part in checkpoint.parts} == {
        b"a": b"message 7 ",
        b"b": b"message 2 ",
    }
    assert [part.data[:10] for part in queue.parts] == [b"message 3 ", b"message 4 ", b"message 5 "]


def test_list_and_show_print_the_backup(capsysbinary: pytest.CaptureFixture[bytes]) -> None:
    assert state.main(["list", "--file", str(OLD)]) == 0
    assert b"checkpoint  2      320" in capsysbinary.readouterr().out
    assert state.main(["show", "one", "a", "--file", str(OLD)]) == 0
    assert capsysbinary.readouterr().out == b"message 7 .........."


@pytest.mark.parametrize(
    ("content", "expected"),
    [
        (b"", "not a backup"),
        (b"[Unit]\n" * 200, "not a backup"),
        (OLD.read_bytes()[:-512], "truncated"),
        (OLD.read_bytes().replace(b"message 7 ", b"message 8 "), "damaged"),
    ],
)
def test_a_bad_file_is_refused(
    content: bytes, expected: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "backup"
    path.write_bytes(content)
    assert state.main(["list", "--file", str(path)]) == 1
    assert expected in capsys.readouterr().err
    assert state.main(["list", "--file", str(tmp_path / "none")]) == 1
    assert "No such file" in capsys.readouterr().err


def test_stale_node_warns_and_never_overwrites_a_backup_with_an_empty_one(tmp_path, monkeypatch, capsys):
    backup = tmp_path / "backup"
    backup.write_bytes(b"of yesterday")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(stored, "state_directory", lambda: str(tmp_path))
    monkeypatch.setattr(state, "query_daemon", lambda: stored.DaemonStatus(stale_because="has no quorum"))
    (tmp_path / stored.LOCK_NUMBERS).write_bytes(b"1")
    assert state.main(["backup", str(backup)]) == 1
    assert "has no durable state and has no quorum" in capsys.readouterr().err
    assert backup.read_bytes() == b"of yesterday"

    assert state.main(["restore", str(OLD)]) == 0
    assert state.main(["backup", str(backup)]) == 0
    assert "may be stale: this node has no quorum" in capsys.readouterr().err
