"""Tests when a process knows the machine's monotonic clock."""

from pathlib import Path

import pytest

from aisexec_ipc.clocks import monotonic_offset


@pytest.mark.parametrize(
    ("library", "offset"),
    [("libc.so.6", 0.0), ("faketime/libfaketime.so.1", None), ("faketime/libfaketimeMT.so.1", None)],
)
def test_clock_is_unknown_under_libfaketime(tmp_path: Path, library: str, offset: float | None) -> None:
    """Each process then has a clock of its own, and the daemon would drop every write as late."""
    (tmp_path / "self").mkdir()
    (tmp_path / "self/maps").write_text(f"7f00-7f01 r--p 00000000 08:01 42 /usr/lib/{library}\n")
    assert monotonic_offset(str(tmp_path)) == offset
