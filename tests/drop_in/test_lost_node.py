"""Tests what the guard does on a node that is cut off, on three machines with systemd and without fencing.

Each machine has its own root file system and processes. alpha and beta have a loop device each on one image,
as two servers have on shared storage.
"""

from __future__ import annotations

import os
import re
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from aisexec_tools.lab import command
from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.readers import Site
from tests.harness.disk import is_free
from tests.harness.reader import SUBNET
from tests.harness.shared.drop_in.shared_disk import NAMES, TIMEOUT, WRITER, install_and_init, see
from tests.harness.wait import wait_until

pytestmark = pytest.mark.timeout(1800)
"""The timeout includes building the package."""


FILES = """\
service files {
    mount = /dev/sdb /srv/data
    run = /usr/local/bin/writer
    nodes = alpha beta
OPTION}
"""
SLOW_NEIGHBOUR = """\
service slow {
    run = sleep 1000000
    stop = sh -c "if [ -e /run/slow ]; then sleep 90; fi"
    stop = 100s
    nodes = alpha gamma
}
"""


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    if reason := debian.missing():
        pytest.skip(reason)
    site = Site("12", tmp_path_factory.mktemp("site"), NAMES, package_for("12"), "postgresql")
    try:
        install_and_init(site)
        for machine in site.machines.values():
            machine.path("/usr/local/bin/writer").write_text(WRITER)
            machine.run("chmod +x /usr/local/bin/writer; mkdir /srv/data /export")
        yield site
    finally:
        site.close()


@pytest.fixture
def start(site):
    """Provide a function that starts the cluster with an amf.conf, and returns the machines."""

    def start(services):
        for machine in site.machines.values():
            machine.path("/etc/corosync/amf.conf").write_text(services)
            machine.run("rm -rf /var/lib/corosync/* /run/written; systemctl start --no-block corosync")
        return site.machines.values()

    yield start
    logs = [machine.call("journalctl --no-pager -u corosync")[1] for machine in site.machines.values()]
    print(*logs, sep="\n")  # for the report of a failed test
    for machine in site.machines.values():
        machine.cut_power()
    site.network.plug_in(1)
    for machine in site.machines.values():
        (machine.directory / "upper/etc/corosync/amf.conf").unlink(missing_ok=True)
        shutil.rmtree(machine.directory / "upper/var/log/journal", ignore_errors=True)
        machine.boot()
        machine.run("systemctl stop corosync")
    assert not re.findall(".*(?:Traceback|cannot handle|has failed to carry out).*", "".join(logs))


class Disk:
    """The shared disk. It notes how many sectors alpha has written when beta first writes."""

    def __init__(self, devices):
        self.alpha, self.beta = devices
        self._before = self.sectors(self.beta)
        self.at_takeover = None
        self._done = threading.Event()
        self._thread = threading.Thread(target=self._watch)
        self._thread.start()

    @staticmethod
    def sectors(device):
        return int(Path("/sys/block", Path(device).name, "stat").read_text().split()[6])

    def _watch(self):
        last = self.sectors(self.alpha)
        while not self._done.wait(0.002):
            current = self.sectors(self.alpha)
            if self.sectors(self.beta) != self._before:  # mounting ext4 writes its superblock
                self.at_takeover = last
                return
            last = current

    def wait_for_release(self, processes):
        """Assert that alpha's device is free and these entries of its /proc have gone before beta mounts."""

        def is_released():
            released = not any(process.exists() for process in processes) and is_free(self.alpha)
            assert self.sectors(self.beta) == self._before, "beta has mounted the disk before alpha's release"
            return released

        wait_until(is_released, TIMEOUT, "alpha has released the disk", poll=0.002)

    def close(self):
        self._done.set()
        self._thread.join()


@contextmanager
def shared_disk(site, directory):
    image = directory / "image"
    with image.open("wb") as file:
        file.truncate(64 << 20)
    command("mkfs.ext4", "-q", str(image))
    with ExitStack() as undo:
        devices = []
        for name in NAMES[:2]:
            devices.append(command("losetup", "--find", "--show", str(image)).strip())
            undo.callback(command, "losetup", "--detach", devices[-1])
            number = os.stat(devices[-1]).st_rdev
            site.machines[name].run(f"mknod /dev/sdb b {os.major(number)} {os.minor(number)}")
        disk = Disk(devices)
        undo.callback(disk.close)
        yield disk
        # beta has the disk by now, and alpha has none of it, so nothing can be written later.
        assert is_free(disk.alpha)
        assert disk.at_takeover == disk.sectors(disk.alpha), "alpha has written after beta's mount"
        site.machines["beta"].run("test $(cat /srv/data/alpha.* /srv/data/beta.* | wc -l) = 40")
        site.machines["beta"].run("systemctl stop corosync")
        checked = subprocess.run(["e2fsck", "-fn", image], capture_output=True, text=True, check=False)
        assert checked.returncode == 0, checked.stdout


HOLDERS = {
    "covered bind mount": (
        "mount --bind --make-private /srv/data /export; mount -t tmpfs none /export",
        "umount /export",
        "is also mounted on /export",
    ),
    "namespace without processes": (
        "mount -t tmpfs --make-private none /export; touch /export/box; unshare --mount=/export/box true",
        "umount /export/box",
        "still in use by the kernel",
    ),
}
"""How to keep the disk in use, how to end that, and what the log says meanwhile."""


@pytest.mark.parametrize("end", ["confirm-off", "rejoin"])
@pytest.mark.parametrize("holder", HOLDERS)
def test_disk_is_not_mounted_while_a_lost_node_can_write(site, start, tmp_path, holder, end):
    hold, release, why = HOLDERS[holder]
    with shared_disk(site, tmp_path) as disk:
        alpha, beta, _ = start(FILES.replace("OPTION", ""))
        see(alpha, "test -e /run/written")
        alpha.run(hold)
        site.network.unplug(1)
        see(beta, "aisctl service why files", "waits for an operator")
        see(alpha, "journalctl --no-pager -u corosync | grep 'cannot be stopped'", why)
        assert not is_free(disk.alpha)
        if end == "confirm-off":
            alpha.cut_power()
            wait_until(lambda: is_free(disk.alpha), TIMEOUT, "alpha is off")
            assert disk.at_takeover is None
            beta.run("aisctl node confirm-off --yes alpha")
        else:
            site.network.plug_in(1)
            see(beta, "corosync-quorumtool -s", "Nodes:            3")
            see(beta, "aisctl service why files", "to stop a service, which has failed so far")
            beta.call("aisctl service move files beta --timeout 3")
            assert disk.at_takeover is None
            alpha.run(release)
        see(beta, "test -e /run/written")


MOUNTERS = {
    "agent": "agent = ocf:heartbeat:Filesystem device=/dev/sdb directory=/srv/data fstype=ext4",
    "unit": "unit = srv-data.mount",
}
MOUNT_UNIT = "[Mount]\nWhat=/dev/sdb\nWhere=/srv/data\n"
SANDBOXES = """\
mkdir /srv/data/sub
run='systemd-run -p Type=exec -p ProtectSystem=strict'
$run --unit=idle -p ReadWritePaths=/srv/data/sub sleep 999
$run --unit=hidden -p InaccessiblePaths=/srv/data/sub sleep 999
$run --unit=writer -p ReadWritePaths=/srv/data/sub sh -c 'while date; do sleep 1; done >/srv/data/sub/log'
"""


@pytest.mark.parametrize(("mounter", "cause"), [("agent", "move"), ("unit", "cut"), ("unit", "confirm-off")])
def test_disk_of_an_agent_or_unit_is_free_before_the_takeover(site, start, tmp_path, mounter, cause):
    services = FILES.replace("mount = /dev/sdb /srv/data", f"{MOUNTERS[mounter]}\n    stop = 10s")
    for machine in site.machines.values():
        # The agent insists on these programs, but calls neither if ext4 is loaded and its unmount succeeds.
        machine.run("for name in modprobe fuser; do ln -sf /bin/false /usr/local/bin/$name; done")
        machine.run("mount --make-rshared /")  # systemd does this on a real machine only
        if mounter == "unit":
            machine.path("/run/systemd/system/srv-data.mount").write_text(MOUNT_UNIT)
            # No udev announces /dev/sdb here. systemd waits for that unless /sys is read-only.
            machine.run("mount -o remount,bind,ro /sys; systemctl daemon-reexec")
    with shared_disk(site, tmp_path) as disk:
        option = "    unfenced_takeover = yes\n" if cause == "cut" else ""
        alpha, beta, _ = start(services.replace("OPTION", option))
        see(alpha, "test -e /run/written")
        see(beta, "aisctl status", "healthy (3 of 3" if option else "does not fail over if alpha is lost")
        alpha.run(SANDBOXES)
        see(alpha, "test -s /srv/data/sub/log")
        if mounter == "unit":  # with WorkingDirectory=, systemd would stop the shell together with the mount
            alpha.run("systemd-run --unit=shell -p Type=exec env --chdir=/srv/data sleep 999")
        pids = alpha.run("pgrep -ox writer; systemctl show --value --property=MainPID writer").split()
        writers = [alpha.path(f"/proc/{pid}") for pid in pids]
        assert [writer.exists() for writer in writers] == [True, True]
        assert not is_free(disk.alpha)
        with ThreadPoolExecutor() as pool:
            release = pool.submit(disk.wait_for_release, writers)
            if cause == "move":
                beta.run("aisctl service move files beta")
            else:
                site.network.unplug(1)
                see(alpha, "journalctl --no-pager -u corosync", "The guard has stopped all services")
            release.result()
        if cause == "confirm-off":
            see(beta, "aisctl service why files", "waits for an operator")
            assert disk.at_takeover is None
            beta.run("aisctl node confirm-off --yes alpha")
        see(beta, "test -e /run/written")
        alpha.run("systemctl is-active idle; test -z \"$(ls /srv/data)\"")


def test_slow_neighbour_does_not_delay_the_unmount(site, start, tmp_path):
    """The service accepts the risk, so beta waits only for the lease and the mount's stop timeout."""
    with shared_disk(site, tmp_path):
        alpha, beta, _ = start(FILES.replace("OPTION", "    unfenced_takeover = yes\n") + SLOW_NEIGHBOUR)
        see(alpha, "test -e /run/written && pgrep -fx 'sleep 1000000' && touch /run/slow")
        see(beta, "aisctl status", "healthy (3 of 3")
        site.network.unplug(1)
        see(beta, "test -e /run/written")
        assert alpha.call("pgrep -fx 'sleep 90'")[0] == 0, beta.run("journalctl --no-pager -u corosync")


def test_directory_bound_onto_the_mount_is_noticed_and_left_alone(site, start, tmp_path):
    with shared_disk(site, tmp_path):
        alpha, beta, _ = start(FILES.replace("OPTION", ""))
        see(alpha, "test -e /run/written")
        alpha.run(
            "mount --bind /export /srv/data; systemd-run --unit=shell -p WorkingDirectory=/srv/data sleep 999"
        )
        see(beta, "aisctl service why files", "is covered by a mount")
        site.network.unplug(1)
        see(alpha, "journalctl --no-pager -u corosync | grep 'cannot be stopped'", "is covered")
        alpha.run("systemctl is-active shell; touch /root/writable /srv/data/here; test -e /export/here")
        site.network.plug_in(1)
        see(beta, "corosync-quorumtool -s", "Nodes:            3")
        beta.call("aisctl service move files beta --timeout 3")
        alpha.run("systemctl stop shell; umount /srv/data")
        see(beta, "test -e /run/written")


LOGIN = """\
service web {
    run = sleep 1000000
    check = sh -c "echo >>/run/checks"
    every = 100ms
    nodes = alpha
}
service arbiter {
    run = /usr/local/bin/wrapper
    nodes = alpha
}
"""
WRAPPER = """\
#!/bin/sh
su - -s /bin/sh www-data -c 'sleep 1000001 >/dev/null 2>&1 & echo $!' >/run/pid
while kill -0 $(cat /run/pid); do sleep 1; done
"""


def test_daemon_in_a_login_session_belongs_to_its_own_service(site, start):
    alpha = site.machines["alpha"]
    alpha.path("/usr/local/bin/wrapper").write_text(WRAPPER)
    alpha.run("chmod +x /usr/local/bin/wrapper")
    start(LOGIN)
    see(alpha, "pgrep -fx 'sleep 1000001'")
    pid = int(alpha.run("pgrep -fx 'sleep 1000001'; : >/run/checks"))
    assert "/session-" in alpha.run(f"cat /proc/{pid}/cgroup")
    see(alpha, "test $(wc -l </run/checks) -ge 20")
    alpha.run(f"aisctl service stop web; kill -0 {pid}; aisctl service stop arbiter")
    assert alpha.call(f"kill -0 {pid}")[0] != 0


UNITS = {
    "busy.service": "[Service]\nExecStart=/bin/sleep 1000002\nRestart=always\n",
    "exports.service": (
        "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=/bin/touch /run/exported\n"
        "ExecStop=/bin/sleep 3\nExecStop=/bin/rm /run/exported\n"
    ),
}
GENERATOR = "/etc/systemd/system-generators/slow"


def install_units(site):
    for machine in site.machines.values():
        for name, text in UNITS.items():
            machine.path(f"/etc/systemd/system/{name}").write_text(text)
        machine.run("systemctl daemon-reload")


def test_unit_ends_with_the_lease_while_systemd_reloads(site, start):
    install_units(site)
    alpha, beta, _ = start("service web {\n    unit = busy.service\n    nodes = alpha beta\n}\n")
    runs = "pgrep -fx '/bin/sleep 1000002'"
    see(beta, "aisctl status", "healthy")
    alpha.run(f"{runs}; mkdir -p {Path(GENERATOR).parent}")
    alpha.path(GENERATOR).write_text("#!/bin/sh\ntouch /run/reloading\nexec sleep 80\n")
    alpha.run(f"chmod +x {GENERATOR}; systemctl daemon-reload >/dev/null 2>&1 &")
    see(alpha, f"test -e /run/reloading && rm {GENERATOR}")
    site.network.unplug(1)
    see(beta, runs)
    assert alpha.call(runs)[0] == 1
    alpha.run("kill $(pgrep -fx 'sleep 80')")
    site.network.plug_in(1)
    see(beta, "aisctl status", "healthy (3 of 3")
    assert alpha.call(runs)[0] == 1


def test_unit_without_processes_is_stopped_before_it_starts_elsewhere(site, start):
    install_units(site)
    service = "service nfs {\n    unit = exports.service\n    stop = 8s\n    nodes = alpha beta\n}\n"
    alpha, beta, _ = start(service)
    see(beta, "aisctl status", "healthy")
    alpha.run("test -e /run/exported")
    site.network.unplug(1)
    see(beta, "test -e /run/exported")
    alpha.run("test ! -e /run/exported")


def test_guard_upgrades_itself_while_its_services_run(site, start, tmp_path):
    install_units(site)
    services = FILES.replace("OPTION", f"    address = {SUBNET}.100/24\n") + (
        "service web {\n    unit = busy.service\n    nodes = alpha beta\n}\n"
    )
    with shared_disk(site, tmp_path):
        alpha, beta, _ = start(services)
        see(alpha, "test -e /run/written && systemctl is-active busy")
        see(beta, "aisctl service why files", "alpha (first choice): active")
        processes = "pgrep -x aisexec-guard; pgrep -x writer; pgrep -fx '/bin/sleep 1000002'"
        before = alpha.run(processes)
        # A fix changes the guard's files.
        alpha.run(
            "touch /usr/lib/aisexec/lib/*/site-packages/aisexec_guard/main.py; systemctl restart corosync"
        )
        see(alpha, "journalctl --no-pager -u corosync", "The guard has upgraded itself")
        see(alpha, "pgrep -ax aisexec-guard", "--parent")
        assert alpha.run(processes) == before
        beta.run(f"ssh {SUBNET}.100 test -e /run/written")
        beta.run("aisctl service move files beta; aisctl service move web beta")
        see(beta, "test -e /run/written")
        assert alpha.call(f"ip address | grep {SUBNET}.100 || ls /run/systemd/system/busy.service.d")[0] != 0
