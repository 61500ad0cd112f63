"""Tests of the directories of temporary nodes."""

from aisexec.host import guard_files
from aisexec_tools.testing.cleanup import make_state_directory


def test_new_node_does_not_inherit_the_files_of_a_reused_inode(tmp_path, monkeypatch):
    monkeypatch.setattr(guard_files, "RUNTIME_DIRECTORY", str(tmp_path))
    monkeypatch.setattr(guard_files, "name_of", lambda state_dir: "aisexec-1-2")
    for name in ("aisexec-1-2.json", "aisexec-1-2.note", "aisexec-1-23.json"):
        (tmp_path / name).touch()
    make_state_directory(tmp_path / "state")
    assert sorted(path.name for path in tmp_path.iterdir()) == ["aisexec-1-23.json", "state"]
