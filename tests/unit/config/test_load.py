"""Only regular files are read as configuration."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from aisexec.config.load import load


@pytest.mark.timeout(10)
def test_fifo_is_refused_without_blocking(tmp_path: Path) -> None:
    pipe = tmp_path / "corosync.conf"
    os.mkfifo(pipe)
    loaded = load(str(pipe))
    assert not loaded.readable
    assert "can't read file: Not a regular file" in str(loaded.errors[0])


def test_directory_is_reported_as_such(tmp_path: Path) -> None:
    assert "Is a directory" in str(load(str(tmp_path)).errors[0])
