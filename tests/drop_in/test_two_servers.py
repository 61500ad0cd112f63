"""Two servers with a shared disk. test_database_guides.py follows docs/operating/two-servers.md."""

from contextlib import ExitStack

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.shared_disks import attach_disk
from tests.drop_in.year.recipe import apply
from tests.drop_in.year.servers import PAIR, SPARE, Servers
from tests.failover import outlets
from tests.harness.reader import init_cluster, with_fencing
from tests.harness.shared.drop_in.shared_disk import see

DEVICE = "/dev/disk/by-id/scsi-data"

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
