"""`config check` compares real disks: a shared one, and two clones that have one UUID."""

from contextlib import ExitStack

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for, released_package
from tests.drop_in.shared_disks import attach_disk
from tests.drop_in.year.servers import PAIR, TIMEOUT, Servers
from tests.failover import outlets
from tests.harness.reader import init_cluster, with_fencing
from tests.harness.released import PREVIOUS
from tests.harness.shared.drop_in.shared_disk import see

SHARED, CLONE = "/dev/disk/by-id/scsi-shared", "/dev/disk/by-id/scsi-clone"
UUID = "0a1b2c3d-0000-4000-8000-000000000001"

# For a path in /dev, systemd would wait for udev, which these machines lack.
SETUP = f"""
systemctl disable --now redis-server
mkdir /srv/shared /srv/clone
ln -s {SHARED} /dev/second-name
ln -s {SHARED} /srv/shared.disk
ln -s {CLONE} /srv/clone.disk
mkfs.ext4 -q -U {UUID} {CLONE}
cd /etc/systemd/system
for name in shared clone; do
    printf '[Unit]\\nRequires=srv-%s.automount\\n[Service]\\nExecStart=sleep 999\\n' $name >$name.service
done
printf '[Unit]\\nRequiresMountsFor=/srv/clone\\n[Service]\\nExecStart=sleep 999\\n' >path.service
"""
FSTAB = """\
/srv/shared.disk /srv/shared ext4 defaults,x-systemd.automount
/srv/clone.disk /srv/clone ext4 defaults,x-systemd.automount
"""


def replicas(device):
    return f"service a {{\nmount = {device} /mnt ext4\nagent = ocf:heartbeat:redis\nstandby = all\n}}\n"


def mounts(*devices):
    return "".join(f"service s{n} {{\nmount = {device} /mnt ext4\n}}\n" for n, device in enumerate(devices))


STEPS = {
    "replicas on one disk": replicas(SHARED),
    "replicas on clones": replicas(CLONE),
    "two names": mounts(SHARED, "/dev/second-name"),
    "two disks": mounts(SHARED, CLONE),
}
AUTOMOUNTS = {
    "shared automount": "service a {\nunit = shared\n}\n",
    "local automount": "service a {\nunit = clone\n}\n",
    "path on a local automount": "service a {\nunit = path\n}\n",
}


def refused(machine, cases):
    found = set()
    for name, text in cases.items():
        machine.path("/root/draft").write_text(text)
        status, output = machine.call("aisctl config check /root/draft", TIMEOUT)
        print(f"{name}: {status}\n{output}")
        assert status == 0 or "is unsafe" in output
        found |= {name} if status else set()
    return found


@pytest.mark.timeout(1200)
def test_only_one_disk_is_refused(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as disks, ExitStack() as undo:
        servers = Servers(tmp_path, package_for("12"), "redis", undo, names=PAIR)
        alpha, beta = servers.machines.values()
        for name, machine in servers.machines.items():
            servers.install(name, released_package(PREVIOUS) if machine is beta else None)
            attach_disk(tmp_path, disks, machine, SHARED)
            attach_disk(machine.directory, disks, machine, CLONE)
            machine.run(SETUP)
        alpha.run(f"mkfs.ext4 -q {SHARED}")
        init_cluster(servers.machines, edit=lambda text: with_fencing(text, outlets.NAME))
        for machine in (alpha, beta):
            machine.run("systemctl enable --now corosync")
        see(alpha, "aisctl status")

        # Each release understands the other's report of its disks.
        for machine in (alpha, beta):
            assert refused(machine, STEPS) == {"replicas on one disk", "two names"}

        servers.install("beta")
        see(beta, "aisctl status")
        assert refused(alpha, STEPS) == {"replicas on one disk", "two names"}
        for machine in (alpha, beta):
            machine.path("/etc/fstab").write_text(FSTAB)
            machine.run("systemctl daemon-reload")
        assert refused(alpha, AUTOMOUNTS) == {"shared automount"}
