"""The start checks raise no false alarm for the manual's recipes that need a kernel of their own."""

from __future__ import annotations

import re

from tests.drop_in.start_checks import assert_stays_healthy
from tests.vm.machine import SHARED_DISK, TIMEOUT
from tests.vm.manual import CONTAINER_IMAGE, cluster_with_fencing, example, replaced

VOLUME_GROUP_DISK, NFS_DISK = f"{SHARED_DISK}1", f"{SHARED_DISK}2"
SYSTEM_ID = """sed -i 's/# system_id_source = "none"/system_id_source = "uname"/' /etc/lvm/lvm.conf"""
CREATE = f"""
printf ',300M\\n,300M\\n' | sfdisk --quiet {SHARED_DISK}
{replaced(example("lvm", "vgcreate"), "/dev/disk/by-id/scsi-files", VOLUME_GROUP_DISK)}
mkfs.ext4 -q {NFS_DISK}
mount {NFS_DISK} /srv/nfs
mkdir /srv/nfs/data
umount /srv/nfs
"""
SLOW_AGENT = "    start = 4min\n    stop = 3min\n    check_timeout = 2min\n    every = 1min\n"
"""An emulated guest needs longer than the agents' defaults, and their checks would keep it busy."""


def services() -> str:
    """Return the recipes for LVM, NFS and containers. Two of them use the same address in the manual."""
    nfs = replaced(example("coming-from-pacemaker", "service nfs"), "/dev/drbd0", NFS_DISK)
    nfs = replaced(nfs, "192.0.2.12", "192.0.2.13")
    container = replaced(example("amf", "run = podman"), "stop = 15s", "stop = 60s")
    return re.sub(".*agent.*\n", rf"\g<0>{SLOW_AGENT}", example("lvm", "service files") + nfs + container)


def test_lvm_nfs_and_a_container_stay_healthy(new_lab):
    lab = new_lab(2)
    alpha, beta = lab.guests
    lab.run(f"{CONTAINER_IMAGE}{SYSTEM_ID}; mkdir /srv/files /srv/nfs", 2 * TIMEOUT)
    lab.run("systemctl enable --now rpcbind.socket")  # as Debian's package does
    lab.run(example("coming-from-pacemaker", "chmod -x"))
    alpha.run(CREATE)
    beta.run(f"blockdev --rereadpt {SHARED_DISK}")
    lab.write("/etc/corosync/corosync.conf", cluster_with_fencing())
    lab.write("/etc/corosync/amf.conf", services())
    lab.run("systemctl enable --now corosync; sync")
    assert_stays_healthy(alpha, beta)

    for service in ("nfs", "files", "web"):
        alpha.run(f"aisctl service move {service} beta --timeout {TIMEOUT}")
    assert_stays_healthy(alpha, beta)

    for guest in (alpha, beta):  # first the standby, and then the active node
        guest.reboot()
        guest.wait_up()
        assert_stays_healthy(alpha, beta)
    assert lab.power.fenced == []
