"""Which services have an exclusive disk, and what the checks of the configuration say about them."""

import pytest

from aisexec.config.types.disks import has_exclusive_disk, needs_disk_proof
from aisexec.config.types.mount_units import MountKind, parse_mount_devices, parse_mount_kinds
from tests.harness.shared.unit.config_amf import FILESYSTEM, built

REPLICA = "agent = ocf:heartbeat:pgsql\nstandby = all"


@pytest.mark.parametrize(
    ("lines", "is_exclusive"),
    [
        ("mount = /dev/sdb /srv", True),
        ("mount = /dev/disk/by-path/ip-192.0.2.9:3260-lun-0 /srv xfs noatime", True),
        ("mount = UUID=0a1b /srv ext4 errors=remount-ro", True),
        ("mount = LABEL=data /srv ext4 ro,rw", True),
        ("mount = /shared/disk.img /srv ext4 loop", True),
        ("mount = /dev/sdb /srv fuse.exfat", True),
        ("mount = tank/data /srv zfs", True),
        ("agent = ocf:heartbeat:ZFS pool=tank", True),
        ("unit = srv.mount", True),
        ("unit = srv.automount", True),
        ("unit = mount", False),
        (f"unit = srv.mount\n{REPLICA}", False),
        (f"{FILESYSTEM} device=/dev/sdb fstype=ext4", True),
        (f"{FILESYSTEM} device='-L data'", True),
        (f"{REPLICA}\nmount = /dev/drbd0 /srv", True),
        (f"mount = /dev/sdb /srv\n{REPLICA}", False),
        ("mount = /dev/sdb /srv\ncopies = 2", False),
        ("mount = /dev/sdb /srv\nnodes = alpha", False),
        ("mount = /dev/sdb /srv gfs2", False),
        ("mount = /dev/sdb /srv ext4 noatime,ro", False),
        ("mount = /dev/sdb /srv squashfs", False),
        ("mount = /data /srv ext4 bind", False),
        ("mount = /data /srv fuse.bindfs", False),
        ("mount = nas:/data /srv", False),
        ("mount = //nas/data /srv cifs", False),
        ("mount = tmpfs /srv tmpfs", False),
        (f"{FILESYSTEM} device=/dev/sdb fstype=ocfs2", False),
        (f"{FILESYSTEM} device=/dev/sdb options=ro", False),
        (f"{FILESYSTEM} device=nas:/data fstype=nfs", False),
    ],
)
def test_definitions_alone_decide_whether_a_disk_is_exclusive(lines, is_exclusive):
    cluster, problems = built(lines)
    assert not problems.errors
    assert has_exclusive_disk(cluster, cluster.groups[0]) is is_exclusive


def test_option_accepts_the_risk_with_a_warning_and_restarts_nothing():
    plain, _ = built("mount = /dev/sdb /srv")
    risky, problems = built("mount = /dev/sdb /srv\nunfenced_takeover = yes")
    assert "two nodes can mount the disk at once" in str(problems.found[0])
    assert [needs_disk_proof(one, one.groups[0]) for one in (plain, risky)] == [True, False]
    assert plain.units[0].components == risky.units[0].components
    assert plain.digest != risky.digest


@pytest.mark.parametrize("line", ["", "unfenced_takeover = no"])
def test_digest_without_the_option_is_that_of_release_150(line):
    assert built(f"mount = /dev/sdb /srv\n{line}")[0].digest == 7475737564942239221


def test_option_is_refused_without_a_disk():
    _, problems = built("mount = nas:/data /srv\nunfenced_takeover = yes")
    assert "applies only to a service that mounts a disk" in str(problems.errors[0])


@pytest.mark.parametrize(
    ("shown", "earlier", "kind"),
    [
        ("What=/dev/sdb Type=ext4", None, MountKind.DISK),
        ("What=tank/data Type=zfs", None, MountKind.DISK),
        ("What=", None, MountKind.DISK),
        ("What=nas:/srv LoadState=masked", None, MountKind.DISK),
        ("What=nas:/srv Type=nfs Options=vers=4", MountKind.DISK, MountKind.OTHER),
        ("What=/dev/sdb Type=gfs2", None, MountKind.OTHER),
        ("What=/data Options=bind", None, MountKind.BIND),
        ("What=/dev/sda ActiveState=active", MountKind.BIND, MountKind.BIND),
        ("What=/dev/sda ActiveState=active", MountKind.OTHER, MountKind.DISK),
        ("What=/dev/sda", MountKind.BIND, MountKind.DISK),
    ],
)
def test_kind_of_a_mount_unit(shown, earlier, kind):
    output = "\n".join(["LoadState=loaded", "ActiveState=inactive", *shown.split()])
    assert parse_mount_kinds(["a.mount"], output, {"a.mount": earlier}) == {"a.mount": kind}
    assert parse_mount_kinds(["a.mount", "b.mount"], output, {}) == {}


@pytest.mark.parametrize(
    ("shown", "devices"),
    [
        ("ActiveState=inactive What=/dev/sdb", {"a.mount": "/dev/sdb"}),
        ("ActiveState=inactive What=/dev/sdb Options=ro", {"a.mount": ""}),
        ("ActiveState=inactive What=/data Options=bind", {"a.mount": ""}),
        ("ActiveState=inactive What=nas:/srv", {"a.mount": ""}),
        ("ActiveState=active What=/dev/sda", {}),
    ],
)
def test_only_a_stopped_mount_unit_shows_its_device(shown, devices):
    assert parse_mount_devices(["a.mount"], shown.replace(" ", "\n")) == devices
