"""A reboot of the active node moves a container, a guest or Galera's address, and fences nobody.

Two servers with fencing run Debian's Docker, podman and libvirt. QEMU emulates a guest without a system.
"""

import json
import re
import time
from contextlib import ExitStack

import pytest

from aisexec_tools.lab import command
from tests.drop_in import debian
from tests.drop_in.deb import package_for, released_package
from tests.drop_in.readers import add_mirror
from tests.drop_in.shared_disks import attach_disk
from tests.drop_in.year.cluster import other
from tests.drop_in.year.recipe import apply
from tests.drop_in.year.servers import PAIR, TIMEOUT, Servers
from tests.failover import outlets
from tests.harness.reader import Page, init_cluster, with_fencing
from tests.harness.released import PREVIOUS
from tests.harness.shared.drop_in.shared_disk import see
from tests.harness.wait import wait_until

pytestmark = pytest.mark.timeout(1800)
"""The timeout includes building the package and the machines."""

EARLIER = "systemctl show --value --property=After corosync-services.target"
AGENTS_TARGET = "resource-agents-deps.target"

DOCKER = {"storage-driver": "vfs", "bridge": "none", "iptables": False, "ip-forward": False, "ip-masq": False}
PODMAN = '[containers]\ndefault_ulimits = []\npids_limit = 0\n[engine]\nruntime = "runc"\n'
"""A test machine may lack the right to raise a limit, without which crun starts no container."""
STORAGE = '[storage]\ndriver = "vfs"\nrunroot = "/run/containers"\ngraphroot = "/var/lib/containers"\n'
SERVE = "#!/bin/busybox sh\ntrap exit TERM\n/bin/busybox sleep 9999 &\nwait\n"
IMAGE = """
mkdir -p /root/image/bin
cp /bin/busybox /root/image/bin
install /root/serve /root/image/bin
tar -c -C /root/image . | ENGINE import --change 'CMD ["/bin/serve"]' - localhost/shop
ENGINE run --rm --network host localhost/shop /bin/busybox true
"""
CONTAINER = "pgrep -f '^/bin/busybox sleep 9999'"
WEB_IMAGE = """
echo shop > /root/image/index.html
printf '#!/bin/busybox sh\\n/bin/busybox httpd\\nexec /bin/serve\\n' > /root/image/bin/web
chmod 755 /root/image/bin/web
tar -c -C /root/image . | docker import --change 'CMD ["/bin/web"]' - localhost/shop
"""

SLOW_UNIT = "[Service]\nExecStart=/bin/sleep infinity\nExecStop=/bin/sleep 3\n"
"""As the last step, it gives systemd the time to stop whatever is not ordered."""
CONTAINER_UNIT = """\
[Service]
ExecStart=/usr/bin/ENGINE run --rm --name web --network host localhost/shop
ExecStop=/usr/bin/ENGINE stop web
"""
DISK = "/dev/disk/by-id/scsi-data"
SAVER = "trap 'echo saved >&3; exit' TERM; exec 3>/data/state; /bin/busybox sleep 8888 & wait"
"""It keeps a file open, and writes it only at a clean stop."""
SAVER_UNIT = """\
[Unit]
After=corosync.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/usr/bin/docker start saver
ExecStop=/usr/bin/docker stop saver
"""
HANGING_START = "[Service]\nExecStartPre=/bin/sh -c 'while [ -e /run/slow ]; do sleep 0.2; done'\n"

QEMU = 'security_driver = "none"\nnamespaces = []\ncgroup_controllers = []\nremember_owner = 0\n'
DOMAIN = """\
<domain type="qemu">
  <name>guest</name>
  <memory unit="MiB">32</memory>
  <os><type arch="x86_64">hvm</type></os>
  <features><acpi/></features>
</domain>
"""
GUEST_SERVICE = """\
service guest {
    agent = ocf:heartbeat:VirtualDomain config=/etc/guest.xml hypervisor=qemu:///system
    stop = 12s
}
"""
GUEST = "pgrep -f '^/usr/bin/qemu-system-x86_64 -name guest=guest'"

HELPER = "[Unit]\nBefore=libvirtd.service\n[Service]\nRuntimeDirectory=%i\nExecStart=/bin/sleep infinity\n"
CALLER = "[Service]\nExecStart=/bin/sleep infinity\nExecStop=/bin/systemctl stop helper@unit\n"
CALLING_AGENT = """
cd /usr/lib/ocf/resource.d/heartbeat
sed '/^dummy_stop()/a systemctl -n0 stop helper@agent' Dummy > Caller
chmod 755 Caller
systemctl daemon-reload
"""
CALLERS = """\
    agent = ocf:heartbeat:Caller
    run = sh -c "systemctl start helper@command; while [ -d /run/command ]; do sleep 1; done"
    stop = systemctl stop helper@command
    unit = caller.service
    unit = helper@step.service
}"""

# As GFS2 in fstab, with a stand-in for DLM.
DLM = "[Unit]\nAfter=corosync.service\n[Service]\nExecStart=/bin/sleep infinity\n"
FSTAB = "none /mnt/shared tmpfs _netdev,x-systemd.requires=dlm.service 0 0\n"

GALERA = """\
[mysqld]
bind-address = 0.0.0.0
binlog_format = ROW
innodb_buffer_pool_size = 32M
wsrep_on = ON
wsrep_provider = /usr/lib/galera/libgalera_smm.so
wsrep_provider_options = "gcache.size=16M"
wsrep_cluster_address = gcomm://alpha,beta,gamma
wsrep_node_address = ADDRESS
"""


def write(machine, path, text):
    machine.path(path).parent.mkdir(parents=True, exist_ok=True)
    machine.path(path).write_text(text)


def manual_block(servers, page, words):
    return next(block.text for block in Page(page, servers).blocks if words in block.text)


def with_engine(engine):
    def prepare(machine):
        write(machine, "/etc/docker/daemon.json", json.dumps(DOCKER))
        write(machine, "/etc/containers/containers.conf", PODMAN)
        write(machine, "/etc/containers/storage.conf", STORAGE)
        write(machine, "/root/serve", SERVE)
        write(machine, "/etc/systemd/system/web.service", CONTAINER_UNIT.replace("ENGINE", engine))
        if engine == "docker":
            machine.run("systemctl reset-failed; systemctl restart docker", TIMEOUT)
        else:
            machine.run("systemctl disable --now docker.socket docker containerd", TIMEOUT)
        machine.run(IMAGE.replace("ENGINE", engine), TIMEOUT)

    return "containers", prepare


def prepare_libvirt(machine):
    write(machine, "/etc/libvirt/qemu.conf", QEMU)
    write(machine, "/etc/guest.xml", DOMAIN)
    machine.run("systemctl restart libvirtd; virsh capabilities", TIMEOUT)


class Pair:
    def __init__(self, servers, prepare, package):
        self.servers = servers
        for name in PAIR:
            write(servers[name], "/etc/systemd/system/slow.service", SLOW_UNIT)
            prepare(servers[name])
            servers.install(name, package)
        init_cluster(servers.machines, edit=lambda text: with_fencing(text, outlets.NAME))
        self.run_on_both("systemctl daemon-reload; systemctl enable --now corosync")
        self.active, self.find_process = PAIR[0], "true"
        see(self.machine, "aisctl status")

    @property
    def machine(self):
        return self.servers[self.active]

    def run_on_both(self, script):
        for name in PAIR:
            self.servers[name].run(script, TIMEOUT)

    def start(self, service, find_process):
        self.find_process = find_process
        apply(self.machine, "amf.conf", service.rstrip().removesuffix("}") + "unit = slow.service\n}\n")
        see(self.machine, "aisctl status")
        (shown,) = json.loads(self.machine.run("aisctl status --json"))["services"]
        (self.active,) = shown["active"]
        see(self.machine, find_process)

    def manual_example(self, engine):
        service = manual_block(self.servers, "amf", "run = podman run")
        if engine == "docker":
            stop = Page("amf", self.servers).command('stop = sh -c "docker')
            service = re.sub("stop = podman.*", stop, service).replace("podman", "docker")
        return service

    def reboot(self, *needed):
        """Reboot the active node, and assert that systemd has left the `needed` units to the cluster."""
        old, self.active = self.machine, other(self.active)
        cursor = old.run("journalctl --lines=0 --show-cursor").rpartition("cursor: ")[2].strip()
        began = time.monotonic()
        self.servers.shut_down(old.name)
        seconds = time.monotonic() - began
        is_fenced = self.servers.is_outlet_off(old.name)
        see(self.machine, f"systemctl is-active slow; {self.find_process}")
        is_fenced |= self.servers.is_outlet_off(old.name)
        self.servers.switch_on(old.name)
        see(old, "systemctl is-active corosync")
        journal = old.run(f"journalctl --output=cat --after-cursor='{cursor}'")
        shutdown = journal.partition("Stopped corosync.service")[0]
        print(f"{shutdown}\nThe shutdown took {seconds:.1f} s")
        assert not is_fenced
        assert not self.servers.fenced
        assert not re.findall(".*(?:ordering cycle|needed a kill|cannot be stopped).*", journal)
        assert not [unit for unit in needed if f"Stopping {unit}" in shutdown]
        see(self.machine, "aisctl status")
        assert old.call(self.find_process)[0] != 0
        return shutdown


@pytest.fixture
def new_pair(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as undo:

        def start(kind, prepare, package=None):
            return Pair(Servers(tmp_path, package_for("12"), kind, undo, names=PAIR), prepare, package)

        yield start


NEEDED = {"docker": ("docker", "containerd"), "podman": ("libpod-",)}
"""The beginnings of the names of the units that each engine's containers need."""


@pytest.mark.parametrize("engine", NEEDED)
def test_container_of_the_manual_moves(new_pair, engine):
    pair = new_pair(*with_engine(engine))
    pair.start(pair.manual_example(engine), CONTAINER)
    pair.reboot(*NEEDED[engine])


def test_compose_project_of_the_manual_moves(new_pair):
    pair = new_pair(*with_engine("docker"))
    files = manual_block(pair.servers, "amf", "compose up").replace("docker compose", "docker-compose")
    for name in PAIR:
        add_mirror(pair.servers[name], debian.downloaded("12", "containers", "docker-compose"))
        for path, text in re.findall(r"^# (/.*)\n([^#]*)", files, re.MULTILINE):
            write(pair.servers[name], path, text)
    pair.run_on_both("apt-get install --yes --no-install-recommends docker-compose; systemctl daemon-reload")
    pair.run_on_both(WEB_IMAGE)
    pair.start(manual_block(pair.servers, "amf", "unit = shop\n"), CONTAINER)
    pair.reboot(*NEEDED["docker"])


@pytest.mark.parametrize("engine", NEEDED)
def test_container_of_a_unit_moves(new_pair, engine):
    """The unit has no order of its own."""
    pair = new_pair(*with_engine(engine))
    pair.start("service web {\nunit = web.service\n}", CONTAINER)
    pair.reboot(*NEEDED[engine])


@pytest.mark.parametrize("engine", NEEDED)
def test_container_that_the_previous_release_has_started_moves_after_the_upgrade(new_pair, engine):
    pair = new_pair(*with_engine(engine), released_package(PREVIOUS))
    pair.start(pair.manual_example(engine), CONTAINER)
    process = pair.machine.run(CONTAINER)
    for name in PAIR:
        pair.servers.install(name)
        see(pair.servers[name], "aisctl status")
    see(pair.machine, EARLIER, "docker.service")
    assert pair.machine.run(CONTAINER) == process
    pair.reboot(*NEEDED[engine])


@pytest.mark.parametrize("needs_engine", [False, True], ids=["alone", "mixed"])
def test_container_outside_the_cluster_stops_cleanly_on_the_disk_of_a_step(tmp_path, needs_engine):
    """If a step needs the engine, the container has the unit that the manual advises."""
    if reason := debian.missing():
        pytest.skip(reason)
    kind, prepare = with_engine("docker")
    with ExitStack() as disks, ExitStack() as undo:  # The machines stop before their disk is detached.
        pair = Pair(Servers(tmp_path, package_for("12"), kind, undo, names=PAIR), prepare, None)
        for name in PAIR:
            attach_disk(tmp_path, disks, pair.servers[name], DISK)
        command("mkfs.ext4", "-q", str(tmp_path / "scsi-data.img"))
        pair.run_on_both("mkdir /srv/data")
        steps = f"mount = {DISK} /srv/data\n" + "unit = web.service\n" * needs_engine
        pair.start(f"service data {{\n{steps}}}", "mountpoint /srv/data")
        options = "--detach --name saver --network host --volume /srv/data:/data"
        pair.machine.run(f'docker run {options} localhost/shop /bin/busybox sh -c "{SAVER}"', TIMEOUT)
        see(pair.machine, "pgrep -f '^/bin/busybox sleep 8888'")
        if needs_engine:
            write(pair.machine, "/etc/systemd/system/saver.service", SAVER_UNIT)
            pair.machine.run("systemctl start saver")
        shutdown = pair.reboot()
        assert pair.machine.run("cat /srv/data/state") == "saved\n"
        assert "Killed to release the disk" not in shutdown


@pytest.mark.parametrize("unit", ["docker.service", "containerd.service"])
def test_step_stops_the_engine_itself(new_pair, unit):
    """systemd would stop Docker's socket only after the daemon, and containerd only after Docker."""
    pair = new_pair(*with_engine("docker"))
    pair.run_on_both("systemctl disable --now docker.socket docker containerd")
    pair.start(f"service engine {{\nunit = {unit}\n}}", f"systemctl is-active {unit}")
    pair.machine.run("systemctl start docker", TIMEOUT)
    pair.reboot()


def test_daemon_neither_waits_for_the_engine_nor_starts_it(new_pair):
    pair = new_pair(*with_engine("docker"))
    pair.start("service web {\nrun = /bin/sleep 100000\n}", "pgrep -f '^/bin/sleep 100000'")
    machine, process = pair.machine, pair.machine.run(pair.find_process)
    show_daemon = "systemctl show --value --property=InvocationID corosync"
    daemon = machine.run(show_daemon).strip()
    write(machine, "/etc/systemd/system/docker.service.d/hang.conf", HANGING_START)
    machine.run("systemctl daemon-reload; touch /run/slow; systemctl restart --no-block corosync docker")
    see(machine, f'[ "$({show_daemon})" != {daemon} ]; systemctl is-active corosync; aisctl status')
    see(machine, "systemctl is-active docker", "activating")
    assert machine.run(pair.find_process) == process

    write(machine, f"/etc/systemd/system/{AGENTS_TARGET}", "[Unit]\nWants=docker.service\n")
    machine.run("rm /run/slow; systemctl stop docker; systemctl daemon-reload", TIMEOUT)
    see(machine, f"systemctl is-active {AGENTS_TARGET}")
    machine.run("systemctl restart corosync", TIMEOUT)
    see(machine, "aisctl status")
    assert machine.call("systemctl is-active docker")[1].strip() in ("inactive", "failed")
    assert not pair.servers.fenced


def test_guest_moves(new_pair):
    pair = new_pair("libvirt", prepare_libvirt)
    pair.start(GUEST_SERVICE, GUEST)
    pair.reboot("libvirt", "machine-qemu")


def test_stop_that_calls_systemctl_does_not_wait_for_the_daemon(new_pair):
    """The agent nfsserver stops rpc-gssd.service in this way, and libvirt comes after that unit."""
    pair = new_pair("libvirt", prepare_libvirt)
    for name in PAIR:
        write(pair.servers[name], "/etc/systemd/system/helper@.service", HELPER)
        write(pair.servers[name], "/etc/systemd/system/caller.service", CALLER)
    pair.run_on_both(CALLING_AGENT)
    pair.start(GUEST_SERVICE.replace("}", CALLERS), GUEST)
    pair.machine.run("systemctl start helper@agent helper@unit helper@unasked")
    shutdown = pair.reboot("libvirt", "machine-qemu", "helper@unasked")
    assert set(re.findall(r"Stopped helper@(\w+)", shutdown)) == {"agent", "command", "unit", "step"}


def test_remote_mount_after_the_daemon_gives_a_warning_and_no_cycle(new_pair):
    pair = new_pair("libvirt", prepare_libvirt)
    pair.start(GUEST_SERVICE, GUEST)
    idle = pair.servers[other(pair.active)]
    for machine in (pair.machine, idle):
        write(machine, "/etc/systemd/system/dlm.service", DLM)
        write(machine, "/etc/fstab", FSTAB)
        machine.run("systemctl daemon-reload; systemctl start /mnt/shared remote-fs.target libvirtd")
        see(machine, f"! {EARLIER} | grep libvirtd")
    see(pair.machine, "journalctl -u corosync", "will stop libvirtd.service before")
    assert AGENTS_TARGET not in pair.machine.run(EARLIER)

    pair.servers.shut_down(idle.name)
    pair.servers.switch_on(idle.name)
    see(idle, "aisctl status")
    journal = idle.run("journalctl --output=cat _PID=1")
    assert "Unmounted mnt-shared.mount" in journal
    assert "ordering cycle" not in journal
    assert "will stop libvirtd.service" not in idle.run("journalctl -u corosync")

    assert "Add nofail to the options of mnt-shared.mount" in pair.machine.run("journalctl -u corosync")
    pair.machine.run("sed -i s/_netdev/_netdev,nofail/ /etc/fstab; systemctl daemon-reload")
    see(pair.machine, EARLIER, "libvirtd.service")
    pair.reboot("libvirt", "machine-qemu")


def test_address_of_galera_moves(tmp_path):
    if reason := debian.missing():
        pytest.skip(reason)
    with ExitStack() as undo:
        servers = Servers(tmp_path, package_for("12"), "mariadb", undo)
        for name, machine in servers.machines.items():
            servers.install(name)
            machine.run("systemctl disable --now mariadb.service mariadb.socket", TIMEOUT)
            machine.run("install -d -o mysql -g mysql /var/log/mysql")
            write(machine, "/etc/mysql/conf.d/galera.cnf", GALERA.replace("ADDRESS", machine.host.address))
        init_cluster(servers.machines, edit=lambda text: with_fencing(text, outlets.NAME))
        for machine in servers.machines.values():
            machine.run("systemctl enable --now corosync", TIMEOUT)
        alpha = servers["alpha"]
        see(alpha, "aisctl status")
        apply(alpha, "amf.conf", manual_block(servers, "replicas", "heartbeat:galera"))
        alpha.run("aisctl status --wait", TIMEOUT)

        def holders():
            return [node for node in servers.machines.values() if "192.0.2.13/" in node.host.ip("address")]

        (old,) = holders()
        old.run("mariadb -e 'create database shop'")

        servers.shut_down(old.name)
        wait_until(lambda: set(holders()) - {old}, TIMEOUT, "another node has the address")
        assert not servers.is_outlet_off(old.name)
        servers.switch_on(old.name)
        see(old, "aisctl status")
        see(old, "mariadb -e 'show databases'", "shop")
        assert not servers.fenced
