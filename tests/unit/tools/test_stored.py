"""aisexec-state on files: an old one has to be readable for ever, and a bad one is refused with a reason."""

from __future__ import annotations

from pathlib import Path

import pytest

from aisexec.services.durable.messages import unpack_record
from aisexec.services.durable.saving import VIEW
from tools import state, stored
from tools.stored import items, read_backup

OLD = Path(__file__).parents[2] / "released" / "state-format-1"
"""Written by version 1.1.0 on a node of three."""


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


def test_what_is_shown(capsysbinary: pytest.CaptureFixture[bytes]) -> None:
    assert state.main(["list", "--file", str(OLD)]) == 0
    assert b"checkpoint  2      320" in capsysbinary.readouterr().out
    assert state.main(["show", "one", "a", "--file", str(OLD)]) == 0
    assert capsysbinary.readouterr().out == b"message 7 .........."


@pytest.mark.parametrize(
    ("content", "said"),
    [
        (b"", "no backup"),
        (b"[Unit]\n" * 200, "no backup"),
        (OLD.read_bytes()[:-512], "ends too early"),
        (OLD.read_bytes().replace(b"message 7 ", b"message 8 "), "damaged"),
    ],
)
def test_a_bad_file_is_refused(
    content: bytes, said: str, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    path = tmp_path / "backup"
    path.write_bytes(content)
    assert state.main(["list", "--file", str(path)]) == 1
    assert said in capsys.readouterr().err
    assert state.main(["list", "--file", str(tmp_path / "none")]) == 1
    assert "No such file" in capsys.readouterr().err


def test_a_node_that_may_be_behind_says_so_and_replaces_no_backup_by_nothing(tmp_path, monkeypatch, capsys):
    backup = tmp_path / "backup"
    backup.write_bytes(b"of yesterday")
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(stored, "state_directory", lambda: str(tmp_path))
    monkeypatch.setattr(state, "ask", lambda: stored.Running(behind="has no quorum"))
    (tmp_path / stored.LOCK_NUMBERS).write_bytes(b"1")
    assert state.main(["backup", str(backup)]) == 1
    assert "has no durable state, and has no quorum" in capsys.readouterr().err
    assert backup.read_bytes() == b"of yesterday"

    assert state.main(["restore", str(OLD)]) == 0
    assert state.main(["backup", str(backup)]) == 0
    assert "may be old: it has no quorum" in capsys.readouterr().err
