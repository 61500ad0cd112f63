"""Tests an ext4 file system on a disk that two servers share, with a watchdog in place of a fence device."""

from __future__ import annotations

from tests.harness.shared.drop_in.shared_disk import WRITER
from tests.vm.database import WATCHDOG_TIMEOUT
from tests.vm.machine import SHARED_DISK, Tail
from tests.vm.manual import cluster_with_quorum_device, example, quorum_device, replaced

SERVICE = f"""\
service files {{
    mount = {SHARED_DISK} /srv/data
    run = /usr/local/bin/writer
    nodes = alpha beta
}}
"""
SECTORS = "awk '{print $7}' /sys/block/vdc/stat"
"""Prints the sectors that a guest has written to the shared disk since it booted."""


def test_lost_node_is_reset_before_the_other_mounts_its_disk(new_lab):
    """A covered bind mount keeps the disk in use, so only the watchdog can end alpha's writes."""
    lab = new_lab(2)
    alpha, beta = lab.guests
    slow = f"/dev/watchdog\n    watchdog_timeout: {WATCHDOG_TIMEOUT}"
    watchdog = replaced(example("fencing", "self_fence"), "/dev/watchdog", slow)
    lab.write("/etc/corosync/corosync.conf", cluster_with_quorum_device() + watchdog)
    lab.write("/etc/corosync/amf.conf", SERVICE)
    lab.write("/usr/local/bin/writer", WRITER, 0o755)
    alpha.run(f"mkfs.ext4 -q {SHARED_DISK}")
    with quorum_device(lab):
        lab.run(
            "mkdir -p /srv/data /export; modprobe softdog; systemctl start corosync corosync-qdevice; sync"
        )
        alpha.wait_for("aisctl status && test -e /run/written")
        alpha.run("mount --bind --make-private /srv/data /export; mount -t tmpfs none /export")
        old_log, new_log = Tail(alpha), Tail(beta)
        alpha.reset_by(alpha.cut_cable)
        beta.wait_for("test -e /run/written")
        assert "is also mounted on /export" in str(old_log)
        assert old_log.time_of("qemu reports RESET") < new_log.time_of("EXT4-fs (vdc)")
        assert int(alpha.run(SECTORS)) == 0
        beta.run("test $(cat /srv/data/alpha.* /srv/data/beta.* | wc -l) = 40")
        beta.run(f"systemctl stop corosync; e2fsck -fn {SHARED_DISK}")
