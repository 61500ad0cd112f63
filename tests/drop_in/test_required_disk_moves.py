"""Debian's PostgreSQL requires its shared disk, which an installed amf.conf does not name."""

from contextlib import ExitStack

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for, released_package
from tests.drop_in.shared_disks import attach_disk
from tests.drop_in.year.recipe import ask
from tests.drop_in.year.servers import PAIR, Servers
from tests.failover import outlets
from tests.harness.reader import init_cluster, with_fencing
from tests.harness.released import PREVIOUS
from tests.harness.shared.drop_in.shared_disk import see

DEVICE = "/dev/disk/by-id/scsi-data"
LINK = "/srv/disk"
"""A link to the device. For a path in /dev, systemd would wait for udev, which these machines lack."""
DIRECTORY = "/var/lib/postgresql"
UNIT = "postgresql@15-main.service"
SERVICE = f"service db {{\n    unit = {UNIT}\n    check = pg_isready -q\n}}\n"
ROWS = 300

# The machines share the clock. A mount lasts at most from the first line to the second.
MOUNTING = "journalctl -q -o short-unix -u var-lib-postgresql.mount"
BEGINS, ENDS = "Mounting", "Deactivated successfully"


def times(machine, word):
    return [float(line.split()[0]) for line in machine.run(MOUNTING).splitlines() if word in line]


def mounted(pair):
    return [name for name, machine in pair.items() if machine.call(f"mountpoint {DIRECTORY}")[0] == 0]


@pytest.mark.timeout(1200)
def test_planned_moves_after_an_upgrade_mount_the_disk_once_and_lose_no_row(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as disks, ExitStack() as undo:
        servers = Servers(tmp_path, package_for("12"), "postgresql", undo, names=PAIR)
        pair = {name: servers[name] for name in PAIR}
        alpha, beta = pair.values()
        for name, machine in pair.items():
            servers.install(name, released_package(PREVIOUS))
            attach_disk(tmp_path, disks, machine, DEVICE)
            machine.run(f"systemctl disable --now postgresql; systemctl stop {UNIT}")
            machine.path("/etc/fstab").write_text(f"{LINK} {DIRECTORY} ext4 noauto 0 0\n")
            machine.run(f"ln -s {DEVICE} {LINK}; systemctl daemon-reload")
        alpha.run(f"mkfs.ext4 -q {DEVICE}; mount {DEVICE} /mnt; cp -a {DIRECTORY}/. /mnt; umount /mnt")
        init_cluster(pair, edit=lambda text: with_fencing(text, outlets.NAME))
        for machine in pair.values():
            # `aisctl config apply` would refuse this service.
            machine.path("/etc/corosync/amf.conf").write_text(SERVICE)
            machine.run("systemctl enable --now corosync")
        see(alpha, "pg_isready")
        assert ask(alpha, f"create table numbers as select generate_series(1, {ROWS})") is not None
        started = ask(alpha, "select pg_postmaster_start_time()")

        servers.install("beta")
        see(beta, "aisctl status || true", "mount = ")
        servers.install("alpha")
        see(beta, "aisctl status || true", "mount = ")
        assert ask(alpha, "select pg_postmaster_start_time()") == started

        for count, target in enumerate((beta, alpha), start=1):
            target.run(f"aisctl service move db {target.name}", 180)
            see(target, "pg_isready")
            assert mounted(pair) == [target.name]
            assert ask(target, "select count(*) from numbers") == str(count * ROWS)
            assert ask(target, f"insert into numbers select generate_series(1, {ROWS})") is not None

        alpha.run("systemctl stop corosync", 180)
        see(beta, "pg_isready")
        assert mounted(pair) == ["beta"]
        assert ask(beta, "select count(*) from numbers") == str(3 * ROWS)
        events = [(at, word) for one in pair.values() for word in (BEGINS, ENDS) for at in times(one, word)]
        assert [word for _, word in sorted(events)] == [BEGINS, ENDS] * 3 + [BEGINS]
        assert servers.fenced == []
