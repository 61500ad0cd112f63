"""An fstab line that mounts an exclusive disk at boot refuses a change, but never a start."""

from __future__ import annotations

import os
import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from aisexec.config.fstab import Fstab
from aisexec.config.objections import strictly_effective
from aisexec.config.types.disks import Source
from tests.unit.config.support import configure, machine

GENERATOR = Path("/usr/lib/systemd/system-generators/systemd-fstab-generator")
MOUNT = "mount = /dev/sdb1 /srv/data"
LINE = "/dev/sdb1 /srv/data ext4"
REPLICA = "agent = ocf:pacemaker:Stateful\nstandby = all"
ADD = "add noauto to the options in the line's fourth field"
LINKS = {
    "/dev/disk/by-uuid/0a-1b": "/dev/sdb1",
    "/dev/disk/by-partuuid/2c-01": "/dev/sdb1",
    "/dev/disk/by-label/my\\x20data\\x2fé": "/dev/sdb1",
    "/dev/disk/by-id/wwn-5-part1": "/dev/sdb1",
    "/data": "/srv/data",
}
REMEDIES = {
    "": ADD,
    "defaults 0 2": ADD,
    "ro,nofail,_netdev": ADD,
    "defaults, noauto 0 0": ADD,
    "defaults 0 0 # noauto": ADD,
    "NOAUTO": ADD,
    "noauto_da_alloc": ADD,
    "noauto": "",
    "noauto 0 0\r": "",
    "auto,noauto": "",
    "noauto,defaults": "",
    "noauto,auto": "remove auto from that line",
    "x-systemd.automount": f"remove x-systemd.automount from that line, and {ADD}",
    "noauto,x-systemd.automount": "remove x-systemd.automount from that line",
    "noauto,comment=systemd.automount": "remove comment=systemd.automount from that line",
    "noauto,x-systemd.wanted-by=a.target": "remove x-systemd.wanted-by=a.target from that line",
    "noauto,x-systemd.required-by=a.service": "remove x-systemd.required-by=a.service from that line",
}


def resolve(path):
    assert not path.startswith("/nfs"), "a lookup there can block"
    return LINKS.get(path, os.path.normpath(path))


@pytest.fixture
def check(tmp_path):
    """Return a function that gives the problems which a service has with an fstab."""

    def problems(table, service=MOUNT, *, is_change=True):
        (tmp_path / "fstab").write_text(f"# static file systems\n\n/dev/sda1 / ext4 defaults 0 1\n{table}\n")
        file = tmp_path / "amf.conf"
        file.write_text(f"service db {{\n{service}\n}}\n")
        loaded = configure(tmp_path)
        node = replace(machine(), fstab=Fstab(str(tmp_path / "fstab"), resolve))
        config = strictly_effective(loaded, node, [str(file)] if is_change else [])
        found = [problem for problem in loaded.problems.found if "/etc/fstab" in problem.what]
        assert (config is not None) == all(problem.warning for problem in found), loaded.errors
        return found

    return problems


@pytest.mark.parametrize(
    ("line", "service"),
    [
        (LINE, MOUNT),
        (" \t/dev/sdb1\t/mnt", MOUNT),
        ("UUID=0a-1b /mnt ext4 ro", MOUNT),
        ('UUID="0a-1b" /mnt auto defaults', MOUNT),
        ("PARTUUID=2c-01 /mnt", MOUNT),
        (r"LABEL=my\040data/é /mnt", MOUNT),
        (r"/dev/disk/by-label/my\x20data\x2fé /mnt", MOUNT),
        ("/dev/disk/by-id/wwn-5-part1 /mnt", "mount = UUID=0a-1b /srv/data"),
        ("UUID=absent /srv//data/", MOUNT),
        ("UUID=absent /data", MOUNT),
        ("/dev/disk/by-uuid/absent /mnt", "mount = UUID=absent /srv/data"),
        ("/dev/mapper/my--vg-data /mnt", "mount = /dev/my-vg/data /srv/data"),
        ("/images/a.img /mnt ext4 loop", "mount = /images/a.img /srv/data"),
        (LINE, 'agent = ocf:heartbeat:Filesystem device="-U 0a-1b" directory=/mnt fstype=ext4'),
        ("tank/data /mnt zfs defaults", "agent = ocf:heartbeat:ZFS pool=tank"),
        ("/dev/sdb1 /srv/my-data ext4 noauto,x-systemd.automount", r"unit = srv-my\x2ddata.mount"),
        (LINE, f"{REPLICA}\n{MOUNT}\nrun = app"),
        (f"/srv/data/www /var/www none bind\n{LINE} noauto", MOUNT),
        (f"tmpfs /srv/data/tmp tmpfs\n{LINE} noauto", MOUNT),
        (f"/dev/sdc /mnt xfs x-systemd.requires-mounts-for=/srv/data\n{LINE} noauto", MOUNT),
    ],
)
def test_a_line_for_an_exclusive_disk_refuses_only_a_change(check, line, service):
    (problem,) = check(line, service)
    assert not problem.warning
    assert "line 4 of /etc/fstab mounts it at boot" in problem.what
    assert [problem.warning for problem in check(line, service, is_change=False)] == [True]


@pytest.mark.parametrize(
    ("line", "service"),
    [
        (f"#{LINE}", MOUNT),
        (f"  # {LINE}", MOUNT),
        ("/dev/sdb1", MOUNT),
        ("/dev/sdb10 /srv/data2\n/dev/sdc /srv\n/dev/sdd none swap sw", MOUNT),
        (f"{LINE} noauto\n/srv/data2 /mnt none bind", MOUNT),
        ("filer:/a /nfs/a nfs\n/nfs/a/b /nfs/c none bind", MOUNT),
        ("tmpfs /tmp tmpfs", "mount = tmpfs /srv/data tmpfs"),
        ("tank2/data /mnt zfs", "agent = ocf:heartbeat:ZFS pool=tank"),
        (LINE, f"{MOUNT}\nnodes = 192.0.2.2"),
    ],
)
def test_other_lines_are_not_reported(check, line, service):
    assert check(line, service) == []


@pytest.mark.parametrize(
    "service",
    [
        f"{MOUNT} gfs2",
        f"{MOUNT} ext4 ro",
        f"{MOUNT}\ncopies = all",
        f"{MOUNT}\nnodes = 192.0.2.1",
        f"{MOUNT}\n{REPLICA}",
        "mount = filer:/data /srv/data nfs",
    ],
)
def test_a_mount_that_is_no_exclusive_disk_gets_a_warning(check, service):
    assert [problem.warning for problem in check(LINE, service)] == [True]


@pytest.mark.parametrize(
    ("options", "remedy"), [*REMEDIES.items(), ("noauto\r", "remove the carriage return after noauto")]
)
def test_the_advice_fits_the_options(check, options, remedy):
    assert "".join(problem.write for problem in check(f"{LINE} {options}")) == remedy


@pytest.mark.tier("ci")
@pytest.mark.skipif(not GENERATOR.exists(), reason="needs systemd")
def test_systemd_starts_exactly_the_lines_that_get_advice(tmp_path):
    table = tmp_path / "fstab"
    table.write_text("".join(f"a:/ /case{number} nfs {options}\n" for number, options in enumerate(REMEDIES)))
    subprocess.run([GENERATOR, tmp_path, tmp_path, tmp_path], env={"SYSTEMD_FSTAB": str(table)}, check=True)
    expected = {f"case{number}" for number, remedy in enumerate(REMEDIES.values()) if remedy}
    assert {link.stem for link in tmp_path.glob("*/case*mount")} == expected


def test_a_missing_or_damaged_file_raises_nothing(tmp_path):
    table = tmp_path / "fstab"
    source = Source("/dev/sdb1", "/srv/data", "", "")
    assert Fstab(str(table)).mounted_at_boot(source) == []
    table.write_bytes(b"/dev/\xff\0 /a\\000\\777\nLABEL=\\x00 /b\n" + LINE.encode())
    assert [entry.number for entry in Fstab(str(table), os.path.realpath).mounted_at_boot(source)] == [3]


def test_unit_from_fstab_is_not_to_be_disabled(tmp_path):
    (tmp_path / "fstab").write_text(f"{LINE} defaults\n")
    file = tmp_path / "amf.conf"
    file.write_text("service db {\nunit = srv-data.mount\n}\n")
    loaded = configure(tmp_path)
    node = replace(machine(), fstab=Fstab(str(tmp_path / "fstab")), started_at_boot=lambda unit: unit)
    assert strictly_effective(loaded, node, [str(file)]) is None
    assert all(ADD in str(error) for error in loaded.errors)
