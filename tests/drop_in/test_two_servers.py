"""The database of docs/operating/two-servers.md, with Debian's unit and a shared disk."""

from contextlib import ExitStack

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.shared_disks import attach_disk
from tests.drop_in.start_checks import assert_stays_healthy
from tests.drop_in.year.recipe import apply, ask
from tests.drop_in.year.servers import PAIR, SPARE, TIMEOUT, Servers
from tests.failover import outlets
from tests.harness.reader import Page, init_cluster, with_fencing
from tests.harness.shared.drop_in.shared_disk import see

BOTH = " ".join(PAIR)
DEVICE = "/dev/disk/by-id/scsi-data"
DIRECTORY = "/var/lib/postgresql"

BOUND = f"""\
service files {{
    mount = {DEVICE} /srv/disk
    unit = files.service
}}
service web {{
    run = /bin/sleep 100000
}}
"""
BOUND_UNIT = "[Unit]\nRequiresMountsFor=/var/www\n[Service]\nExecStart=/bin/sleep infinity\n"
BIND = "/srv/disk/www /var/www none bind,noauto\n"


@pytest.mark.timeout(1200)
def test_database_stays_healthy_after_a_move_and_a_reboot(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as disks, ExitStack() as undo:
        servers = Servers(tmp_path, package_for("12"), "postgresql", undo)
        servers.cut_power(SPARE)
        page = Page("two-servers", servers)
        pair = {name: servers[name] for name in PAIR}
        alpha, beta = pair.values()
        for name in PAIR:
            servers.install(name)
            attach_disk(tmp_path, disks, servers[name], DEVICE)
        init_cluster(pair, page.command("aisctl init --name"), lambda text: with_fencing(text, outlets.NAME))
        page.type_at_once("systemctl enable --now corosync", BOTH)
        page.type("systemctl disable --now postgresql", BOTH)
        alpha.run("aisctl status --wait", TIMEOUT)
        copy = Page("recipes", servers).block("mkfs")
        alpha.run(copy.replace("DEVICE", DEVICE).replace("DIRECTORY", DIRECTORY))
        for machine in pair.values():
            machine.run(f"rm -r {DIRECTORY}/*")  # The standby must not need a copy beneath the mount point.

        apply(alpha, "amf.conf", page.block("service db {"))
        assert_stays_healthy(alpha, beta)
        assert ask(alpha, "create table numbers as select 1") is not None

        page.type("aisctl service move db beta", "alpha")
        assert_stays_healthy(alpha, beta)
        assert ask(beta, "select * from numbers") == "1"

        servers.shut_down("beta")
        servers.switch_on("beta")
        assert_stays_healthy(alpha, beta)
        assert ask(alpha, "select * from numbers") == "1"
        assert servers.fenced == []


@pytest.mark.timeout(1200)
def test_commands_warn_only_of_a_bind_mount_that_no_start_restores(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as disks, ExitStack() as undo:
        servers = Servers(tmp_path, package_for("12"), "nginx", undo)
        servers.cut_power(SPARE)
        pair = {name: servers[name] for name in PAIR}
        alpha, beta = pair.values()
        for name, machine in pair.items():
            servers.install(name)
            attach_disk(tmp_path, disks, machine, DEVICE)
            machine.path("/etc/systemd/system/files.service").write_text(BOUND_UNIT)
            machine.path("/etc/fstab").write_text(BIND)
            machine.run("mkdir -p /srv/disk /srv/copy; systemctl daemon-reload")
        alpha.run(f"mkfs.ext4 -q {DEVICE}; mount {DEVICE} /srv/disk; mkdir /srv/disk/www; umount /srv/disk")
        init_cluster(pair, edit=lambda text: with_fencing(text, outlets.NAME))
        for machine in pair.values():
            machine.run("systemctl enable --now corosync")
        see(alpha, "aisctl status")
        apply(alpha, "amf.conf", BOUND)
        see(alpha, "aisctl status")

        for target in (beta, alpha, beta):
            printed = alpha.run(f"aisctl service move files {target.name}; aisctl service restart web")
            target.run("mountpoint /var/www")
            assert "unmounted" not in printed

        beta.run("mount --bind /srv/disk/www /srv/copy")
        see(alpha, "aisctl status", "/srv/copy is a bind mount")
        printed = alpha.run("aisctl service move files alpha")
        assert "has unmounted /srv/copy" in printed
        assert "/var/www" not in printed

        alpha.run("mkdir /srv/disk/tmp; mount -t tmpfs none /srv/disk/tmp")
        printed = beta.run("aisctl service move files beta 2>/dev/null; aisctl service restart web")
        assert "unmounted" not in printed
