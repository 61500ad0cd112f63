"""The probe tells a dead device from one with a bad sector."""

import errno
import os

import pytest

from aisexec_guard.core.effects import ReadDevice
from aisexec_guard.core.mount_table import MountIdentity
from aisexec_guard.kernel.device_reader import read_device
from aisexec_guard.kernel.mount_helper import _is_busy
from tests.harness.pages import ROOT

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


def after_failed_open(number):
    """Return the probe's error, and whether the device counts as busy."""

    def refuse(path, flags):
        assert flags & os.O_ACCMODE == os.O_RDONLY, "DRBD 9 promotes a device that is opened for writing"
        raise OSError(number, os.strerror(number))

    effect = ReadDevice(1, MountIdentity(-1, "", ""), "/no/drbd0", "147:0")
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr("aisexec_guard.kernel.device_reader.mount_table", list)
        patch.setattr(os, "open", refuse)
        return read_device(effect)["error"], _is_busy(effect.node)


@pytest.mark.parametrize("number", [errno.ENODATA, errno.ENOTRECOVERABLE, errno.EMEDIUMTYPE, errno.EL2HLT])
def test_device_that_its_driver_refuses_fails_the_probe_and_counts_as_released(number):
    assert after_failed_open(number) == (os.strerror(number), False)


@pytest.mark.parametrize("number", [errno.EBUSY, errno.ENOMEM, errno.EMFILE, errno.EACCES, errno.EPERM])
def test_error_of_the_caller_neither_stops_a_service_nor_releases_its_disk(number):
    assert after_failed_open(number) == ("", True)


def test_manual_has_drbd_fail_io_whenever_it_fails_the_probe():
    """DRBD's ro_open_cond() returns ENODATA without quorum or data, even if I/O is only suspended."""
    page = (ROOT / "docs/operating/drbd.md").read_text()
    assert "`on-no-quorum io-error;`" in page
    assert "`on-no-data-accessible io-error;`" in page
