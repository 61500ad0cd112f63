"""The lookups of disks and addresses in the real kernel's tables, and the unmount of a foreign disk."""

import subprocess
from pathlib import Path

import pytest

from aisexec.config.types.cluster import Component, Kind
from aisexec.host import kernel_tables
from aisexec_guard.kernel import netlink
from aisexec_guard.launch import launch
from aisexec_guard.protocol import MOUNTED_ELSEWHERE
from tests.harness.disk import made_disk


def mounts_of(device, proc="/proc"):
    return kernel_tables.mounts_of([Component("disk", Kind.MOUNT, mount=(device, "/srv", "", ""))], proc)[0]


def test_btrfs_and_zfs_are_found_by_their_source(tmp_path, monkeypatch):
    (tmp_path / "self").mkdir()
    (tmp_path / "self/mountinfo").write_text(
        "2 1 0:40 /sub /a rw - btrfs /dev/sdb rw\n"
        "3 1 0:41 / /b rw - zfs tank/db rw\n"
        "4 1 0:42 / /c rw - zfs tank/db2 rw\n"
    )
    monkeypatch.setattr(kernel_tables, "_block_number", lambda path: "8:16" * (path == "/dev/sdb"))
    for device, expected in ("/dev/sdb", ["/a"]), ("tank/db", ["/b"]), ("/dev/missing", []):
        assert [entry.directory for entry in mounts_of(device, tmp_path)] == expected


@pytest.mark.parametrize(("kind", "is_found"), [(b"veth\0", True), (b"dummy\0", False)])
def test_address_on_a_dummy_interface_is_left_out(kind, is_found, monkeypatch):
    info = netlink._attribute(netlink.IFLA_LINKINFO, netlink._attribute(netlink.IFLA_INFO_KIND, kind))
    link = netlink._parse_link(netlink._LINK.pack(0, 1, 7, 0, 0) + info)
    address = netlink.Assigned(2, bytes([192, 0, 2, 1]), 32, 7, True)
    monkeypatch.setattr(netlink.Netlink, "links", lambda self: [link])
    monkeypatch.setattr(netlink.Netlink, "assigned", lambda self: [address])
    assert bool(kernel_tables.interfaces_with({"192.0.2.1"})) is is_found


@pytest.mark.tier("test")
@pytest.mark.sandboxed
@pytest.mark.needs("loop devices")
def test_disk_is_found_in_any_spelling_and_unmounted_only_if_idle_and_uncovered(tmp_path):
    place = tmp_path / "my place"
    place.mkdir()
    (tmp_path / "link").symlink_to(place)
    with made_disk(tmp_path) as device:
        label = Path("/dev/disk/by-label/my\\x20disk")
        label.parent.mkdir(parents=True, exist_ok=True)
        label.symlink_to(device)
        subprocess.run(["mount", device, place], check=True)
        (entry,) = mounts_of(device)
        assert mounts_of("LABEL=my disk") == mounts_of(str(tmp_path / "image")) == [entry]

        def unmount(directory):
            return subprocess.call(launch("unmounter", directory, entry.reference))

        assert unmount(place / "lost+found") == MOUNTED_ELSEWHERE
        subprocess.run(["mount", "-t", "tmpfs", "none", place], check=True)
        assert unmount(place) == MOUNTED_ELSEWHERE
        subprocess.run(["umount", place], check=True)
        with (place / "file").open("w"):
            assert unmount(place) == 1
        assert mounts_of(device) == [entry]
        assert unmount(tmp_path / "link") == 0
        assert not mounts_of(device)
