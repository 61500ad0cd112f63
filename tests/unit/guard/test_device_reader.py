"""The probe tells a dead device from one with a bad sector."""

import errno
import os

import pytest

from aisexec_guard.core.effects import ReadDevice
from aisexec_guard.core.mount_table import MountIdentity
from aisexec_guard.kernel.device_reader import read_device

pytestmark = pytest.mark.tier("test")


@pytest.mark.parametrize(("bad_bytes", "error"), [(0, ""), (4096, ""), (1 << 40, "Input/output error")])
def test_one_bad_sector_is_no_dead_disk(tmp_path, monkeypatch, bad_bytes, error):
    def read(device, buffers, offset):
        if offset < bad_bytes:
            raise OSError(errno.EIO, "Input/output error")
        return len(buffers[0])

    (disk := tmp_path / "disk").touch()
    monkeypatch.setattr(os, "O_DIRECT", 0)  # tmpfs may refuse it
    monkeypatch.setattr(os, "preadv", read)
    assert read_device(ReadDevice(1, MountIdentity(-1, "", ""), str(disk), "8:16")) == {"error": error}
