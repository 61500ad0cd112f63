"""Sets up two guests by following docs/operating/drbd.md and the pages that it refers to."""

from __future__ import annotations

import contextlib

from tests.vm.lab import Lab
from tests.vm.machine import DATA_DISK, TIMEOUT, Guest
from tests.vm.manual import cluster_with_fencing, cluster_with_quorum_device, example, quorum_device, replaced
from tests.vm.writers import PostgresWriter

VIRTUAL_IP = "192.0.2.11"
WATCHDOG_TIMEOUT = 20

# Apart from names and devices, only these settings and those in manual.py differ from the manual.
SLOW_AGENT = "every = 30s\ncheck_timeout = 3min"
SLOW_UNIT = "start = 5min\nstop = 2min"
AMF_CONF = "/etc/corosync/amf.conf"
SLOW_DRBD = """\
global { usage-count no; }
common {
    net { timeout 200; ping-timeout 80; }
    disk { c-fill-target 4M; c-min-rate 20M; }
}
"""


class Database:
    """The two servers, and a client that writes to their database."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.active, self.standby = lab.guests
        self.client = PostgresWriter(lab.switch, (VIRTUAL_IP, 5432))
        self._closing = contextlib.ExitStack()
        self._closing.callback(self.client.close)

    def set_up(self) -> None:
        """Follow the page, with a fence device."""
        lab, (alpha, _) = self.lab, self.lab.guests
        lab.write("/etc/corosync/corosync.conf", cluster_with_fencing())
        lab.run("systemctl enable --now corosync")
        alpha.wait_for("aisctl status")
        version = alpha.run("ls /etc/postgresql").strip()
        self._prepare_postgresql(version)
        lab.run(replaced(example("drbd", "apt-get"), "apt-get install", "dpkg-query --show"))
        lab.write("/etc/drbd.d/global_common.conf", SLOW_DRBD)
        resource = replaced(example("drbd", "resource r0"), "/dev/disk/by-id/scsi-a", DATA_DISK)
        lab.write("/etc/drbd.d/r0.res", replaced(resource, "/dev/disk/by-id/scsi-b", DATA_DISK))
        lab.write("/etc/corosync/drbd-fence-peer", example("drbd", "#!/bin/sh"), 0o755)
        lab.run(example("drbd", "drbdadm create-md"))
        alpha.run(example("drbd", "mkfs.ext4"), 2 * TIMEOUT)
        lab.run(example("drbd", "drbdadm down"))
        service = replaced(example("drbd", "service db"), "standby = all", f"standby = all\n{SLOW_AGENT}")
        service = replaced(service, "@15-main.service", f"@{version}-main.service\n{SLOW_UNIT}")
        lab.write("/root/amf.conf", service)
        alpha.run("aisctl config apply --yes /root/amf.conf", 2 * TIMEOUT)
        lab.run("sync")
        self.find_active()

    def _prepare_postgresql(self, version: str) -> None:
        """Follow two-servers.md after its installation, because the guests have the package and its user."""
        lab, (alpha, _) = self.lab, self.lab.guests
        lab.run(f"systemctl start postgresql@{version}-main")  # as Debian's package does
        settings = example("two-servers", "pg_conftool").partition("apt-get install postgresql\n")[2]
        lab.run(replaced(settings, "15", version))
        alpha.run(example("two-servers", "runuser"))
        lab.run(replaced(example("two-servers", "systemctl disable"), "15", version))
        # PostgresWriter cannot send a password. This rule does not admit the client of `write_as_reader`.
        rule = "host all postgres 192.0.2.254/32 trust"
        lab.run(f"sed -i '1i {rule}' /etc/postgresql/{version}/main/pg_hba.conf")

    def write_as_reader(self) -> str:
        """Run the manual's client on the standby, and return the table that it prints."""
        command = replaced(example("two-servers", "psql -h"), "192.0.2.10", VIRTUAL_IP)
        return self.standby.run(f"PGPASSWORD=CHANGE-ME {command}")

    def use_self_fencing(self) -> None:
        """Replace the fence device by a quorum device on the host and a watchdog."""
        lab = self.lab
        self._closing.enter_context(quorum_device(lab))
        slow = f"/dev/watchdog\n    watchdog_timeout: {WATCHDOG_TIMEOUT}"
        watchdog = replaced(example("fencing", "self_fence"), "/dev/watchdog", slow)
        cluster = cluster_with_quorum_device() + watchdog
        self.standby.run("systemctl stop corosync")
        self.active.run("systemctl stop corosync")
        lab.write("/etc/corosync/corosync.conf", cluster)
        lab.write("/etc/modules-load.d/watchdog.conf", "softdog\n")
        lab.run(
            "sed -i '/fencing/d; /handlers/d' /etc/drbd.d/r0.res\n"
            f"sed -i '/service db/a accept_lost_commits = yes' {AMF_CONF}\n"
            "modprobe softdog\n"
            "systemctl enable --now corosync-qdevice\n"
            "sync"
        )
        self.find_active()

    def find_active(self) -> None:
        """After a start of the whole cluster, wait until it is healthy and learn where the database runs."""
        self.wait_healthy()
        if "ro:Primary/" in self.standby.run("cat /proc/drbd"):
            self.active, self.standby = self.standby, self.active
        self.check()

    def check(self) -> None:
        """Assert that the active node accepts writes, and has all acknowledged rows."""
        self.client.check(self.active.name)

    def check_failover(self) -> None:
        """Assert that the standby takes over with all acknowledged rows, and swap the roles."""
        self.active, self.standby = self.standby, self.active
        self.check()

    def wait_healthy(self) -> None:
        """Switch the nodes on, and wait until either could take over from the other."""
        for guest in self.lab.guests:
            guest.power_on()
        self.lab.each(Guest.wait_up)
        self.active.wait_for("grep 'cs:Connected.*Primary.*ds:UpToDate/UpToDate' /proc/drbd", 2 * TIMEOUT)
        self.active.wait_for("aisctl status")

    def close(self) -> None:
        self._closing.close()
