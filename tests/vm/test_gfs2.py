"""Follows docs/operating/gfs2.md on two guests with a shared disk, and then stops and breaks a node.

Each test continues with the cluster that the previous tests left.
"""

from __future__ import annotations

import re

import pytest

from tests.drop_in.start_checks import assert_stays_healthy
from tests.harness.pages import ROOT, blocks
from tests.harness.wait import wait_until
from tests.vm.machine import SHARED_DISK, TIMEOUT
from tests.vm.manual import replaced

INSTALL, LOCKING, APPLY, CREATE, BOTH = (block.text for block in blocks([ROOT / "docs/operating/gfs2.md"]))

IS_MOUNTED = "grep -q ' /srv/files gfs2 ' /proc/mounts"
HAS_LEFT = 'test -z "$(ls /sys/kernel/dlm)" && test -z "$(pgrep "dlm_controld|lvmlockd")"'
STEP_FAILED = re.compile(r"(locking|files) on \w+: .*(failed|timed out)")
PROOF = "DLM recovery may begin: beta has been off since it failed"


def apply(guest, services):
    guest.write("/root/amf.conf", services)
    # An emulated node may check the file too slowly.
    guest.wait_for(f"{APPLY.strip()} --yes", is_final=lambda output: "The check has not ended" not in output)


def wait_healthy(guest, script):
    """Wait until a script succeeds and the daemon reports health. Fail as soon as a step fails."""
    start = len(guest.log())

    def has_failed(output):
        return STEP_FAILED.search(guest.log(), start)

    guest.wait_for(script, is_final=has_failed)
    guest.wait_for("aisctl status", is_final=has_failed)


def wait_mounted(guest):
    wait_healthy(guest, IS_MOUNTED)


def start_cluster(lab):
    lab.write("/etc/corosync/corosync.conf", lab.corosync_conf(fencing=True))
    installation, *preparation = INSTALL.splitlines()
    lab.guests[0].run(replaced(installation, "apt-get install", "dpkg-query --show"))  # There is no mirror.
    lab.run("\n".join([*preparation, "systemctl enable --now corosync", "sync"]))
    lab.guests[0].wait_for("corosync-quorumtool -s")


def start_locking(lab):
    apply(lab.guests[0], LOCKING)
    lab.each(lambda guest: wait_healthy(guest, "test -S /run/lvm/lvmlockd.socket"))


def create_file_system(lab):
    lab.guests[0].run(replaced(replaced(CREATE, "/dev/disk/by-id/scsi-data", SHARED_DISK), "demo:", "lab:"))
    apply(lab.guests[0], BOTH)
    lab.each(wait_mounted)
    lab.run("sync")


@pytest.fixture(scope="module")
def lab(new_lab):
    lab = new_lab(2)
    start_cluster(lab)
    start_locking(lab)
    create_file_system(lab)
    return lab


def mount_id(guest):
    """Return what changes if the file system is unmounted: the inode number of its lockspace."""
    return guest.run("stat -c %i /sys/kernel/dlm/files")


def test_nodes_share_files_and_locks(lab):
    alpha, beta = lab.guests
    # GFS2 reads the size and writes under separate locks, so appends from two nodes can overwrite each other.
    lab.run("for line in $(seq 20); do flock /srv/files/both sh -c 'hostname >>/srv/files/both'; done")
    assert sorted(alpha.run("cat /srv/files/both").split()) == ["alpha"] * 20 + ["beta"] * 20
    beta.run("systemd-run --unit holder flock /srv/files/both sh -c 'touch /run/held; exec sleep infinity'")
    beta.wait_for("test -e /run/held")
    assert alpha.call("flock --nonblock /srv/files/both true")[0] == 1
    beta.run("systemctl stop holder")
    alpha.run("flock /srv/files/both true")


def test_standby_restart_and_reboot_leave_the_lockspaces_without_a_fence(lab):
    alpha, beta = lab.guests
    mounted = mount_id(alpha)
    assert_stays_healthy(alpha, beta)
    alpha.run("aisctl node standby beta --timeout 280")
    beta.wait_for(HAS_LEFT)
    alpha.run("echo standby >/srv/files/standby; aisctl node unstandby beta --timeout 280")
    wait_mounted(beta)

    before = mount_id(beta)
    beta.run("systemctl restart corosync")
    wait_mounted(beta)
    assert mount_id(beta) != before

    beta.reboot()
    alpha.run("echo reboot >/srv/files/reboot; sync /srv/files/reboot")
    beta.wait_up()
    wait_mounted(beta)
    assert_stays_healthy(alpha, beta)
    assert beta.run("cd /srv/files; cat standby reboot") == "standby\nreboot\n"
    assert (lab.power.fenced, mount_id(alpha)) == ([], mounted)
    assert "fence request" not in alpha.log()
    assert "abandoned lockspace" not in beta.log()
    assert not STEP_FAILED.search(alpha.log())
    for log in (alpha.log(), beta.log()):
        started = re.findall(r"(locking|files) on beta: active", log)
        assert started == ["locking", "files"] * 4


def test_file_system_blocks_until_a_hung_node_is_fenced_and_then_recovers(lab):
    alpha, beta = lab.guests
    mounted = mount_id(alpha)
    beta.run("echo acknowledged >/srv/files/last; sync /srv/files/last /srv/files")
    lab.power.is_broken = True
    beta.pause()
    alpha.run(
        "systemd-run --unit reader sh -c 'cat /srv/files/last >/run/reading && mv /run/reading /run/read'"
    )
    wait_until(lambda: "DLM recovery is waiting for fencing of beta" in alpha.log(), TIMEOUT, "DLM asks")
    failures = alpha.log().count("Fencing beta failed")
    wait_until(lambda: alpha.log().count("Fencing beta failed") > failures, TIMEOUT, "fencing fails again")
    assert alpha.call("test -e /run/read")[0] == 1
    assert PROOF not in alpha.log()

    lab.power.is_broken = False
    assert alpha.wait_for("cat /run/read") == "acknowledged\n"
    assert PROOF in alpha.log()
    assert "Replayed" in alpha.run("dmesg")
    alpha.run("echo alone >/srv/files/alone")
    beta.power_on()
    beta.wait_up()
    wait_mounted(beta)
    assert beta.run("cat /srv/files/alone") == "alone\n"
    assert (lab.power.fenced, mount_id(alpha)) == (["beta"], mounted)


def test_node_whose_dlm_controld_is_killed_is_fenced_and_the_file_system_stays_intact(lab):
    alpha, beta = lab.guests
    lab.power.fenced.clear()
    beta.run("echo killed >/srv/files/last; sync /srv/files/last")
    beta.run("kill -KILL $(cat /run/dlm_controld/dlm_controld.pid)")
    assert alpha.run("cat /srv/files/last") == "killed\n"
    assert lab.power.fenced == ["beta"]
    alpha.run(f"systemctl stop corosync; {HAS_LEFT}")
    table = f"0 $(($(blockdev --getsz {SHARED_DISK}) - 2048)) linear {SHARED_DISK} 2048"
    alpha.run(f'dmsetup create volume --readonly --table "{table}"; fsck.gfs2 -n /dev/mapper/volume')
    assert lab.power.fenced == ["beta"]


def test_diskless_sbd_resets_a_node_whose_daemon_hangs(lab):
    """sbd has nothing to do with GFS2. It is tested here because the guest is up anyway."""
    alpha = lab.guests[0]
    alpha.run("systemctl disable corosync; systemctl start corosync; modprobe softdog")
    settings = "SBD_PACEMAKER=no SBD_SYNC_RESOURCE_STARTUP=no SBD_WATCHDOG_TIMEOUT=30"
    alpha.run(f"systemd-run --unit diskless -p Type=forking env {settings} sbd -c -w /dev/watchdog watch")
    wait_until(lambda: "Servant cluster is healthy" in alpha.log(), TIMEOUT, "sbd sees the daemon")
    assert alpha.resets == 0
    alpha.reset_by(lambda: alpha.run("systemctl kill --kill-whom=main --signal=STOP corosync"))
    assert "No liveness for" in alpha.log()
