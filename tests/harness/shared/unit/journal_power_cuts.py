"""What tests/unit/journal/test_power_cuts.py shares with other tests."""

import pytest

from aisexec.journal import journal as module
from aisexec.journal import limits


@pytest.fixture(autouse=True)
def small(monkeypatch):
    """Shrink the segments, so that a short test uses many."""
    for name, size in (("SEGMENT_BYTES_MIN", 8192), ("COPY_BYTES_MAX", 2000), ("KEY_BYTES_MAX", 64)):
        assert getattr(limits, name) > size
        monkeypatch.setattr(module, name, size)
    monkeypatch.setattr(module, "SEGMENT_BYTES_MAX", 16384)


def state(values):
    return {key: bytes(value) for key, value in values.items()}
