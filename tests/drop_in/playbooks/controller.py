"""A host with a copy of etc/ansible and clients, on a network that has only the test's Debian machines."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable
from contextlib import ExitStack
from itertools import groupby
from pathlib import Path
from typing import NamedTuple

from tests.drop_in import debian
from tests.drop_in.deb import package_for
from tests.drop_in.package_root import clean_environment
from tests.drop_in.playbooks import visitor
from tests.drop_in.year import fence_devices
from tests.drop_in.year.servers import TIMEOUT, Servers
from tests.harness.reader import Page
from tests.harness.wait import wait_until

HOST_NUMBER = 50
RUN_TIMEOUT = 900.0

ENVIRONMENT = {"LC_ALL": "C.UTF-8", "PYTHONUNBUFFERED": "1"}
"""Ansible does not flush its output, which tests read during a run."""

SERVERS = {"web": "192.0.2.10:80", "files": "192.0.2.11:8080"}
"""Where the clients reach each service. Both services answer with the name of their node."""

SECOND_SERVICE = """\
service files {
    address = 192.0.2.11/24
    run = /usr/bin/python3 -m http.server 8080 --directory /var/www/html
}
"""

SETTINGS = """\
[defaults]
remote_user = root
private_key_file = {directory}/key
host_key_checking = false
interpreter_python = /usr/bin/python3
internal_poll_interval = 0.02
[ssh_connection]
ssh_args = -F {directory}/ssh_config -o ControlMaster=auto -o ControlPersist=30s
control_path_dir = {sockets}
ssh_common_args = -o UserKnownHostsFile=/dev/null
"""

# Ansible recognises a reboot by the boot id, which a container shares with its host.
BOOT_ID_UNIT = """\
[Unit]
DefaultDependencies=no
Before=sysinit.target
[Service]
Type=oneshot
WorkingDirectory=/proc/sys/kernel/random
ExecStart=/bin/sh -ec "cat uuid >/run/boot_id; mount --bind /run/boot_id boot_id"
[Install]
WantedBy=sysinit.target
"""

# apt's only source is a directory with an update of the package "patched".
PREPARE = r"""
systemctl enable boot-id
mkdir -p /srv/updates/patched/DEBIAN
cd /srv/updates
for version in 1 2; do
    printf 'Package: patched\nVersion: %s\nArchitecture: all\n' $version >Packages
    printf 'Maintainer: root\nDescription: an empty package\n' >>Packages
    cp Packages patched/DEBIAN/control
    dpkg-deb --build patched $version.deb
done
printf 'Filename: 2.deb\nSize: %s\nSHA256: %.64s\n' "$(stat -c %s 2.deb)" "$(sha256sum 2.deb)" >>Packages
echo 'deb [trusted=yes] file:/srv/updates ./' >/etc/apt/sources.list
dpkg --install 1.deb /root/python3-apt/*.deb
"""


class Run(NamedTuple):
    status: int
    output: str

    @property
    def changes(self) -> int:
        counts = re.findall(r" changed=(\d+) ", self.output)
        assert counts, self.output
        return sum(map(int, counts))


class Controller:
    """The machines begin without aisexec. `directory` keeps the output of the last run in ansible.log."""

    def __init__(self, directory: Path, kind: str, undo: ExitStack) -> None:
        self.directory = directory
        self._kind = kind
        package = package_for("12")
        self.servers = Servers(directory, package, kind, undo)
        self._host = self.servers.network.add_host(HOST_NUMBER)
        for name in self.servers.machines:
            self._prepare(name)
        self.playbooks = shutil.copytree(debian.ROOT / "etc/ansible", directory / "ansible")
        shutil.copy(package, self.playbooks / "aisexec.deb")
        self.write_key()
        self._configure_ssh(undo)

    def _configure_ssh(self, undo: ExitStack) -> None:
        # The test's own directory is too long for the path of a socket.
        sockets = undo.enter_context(tempfile.TemporaryDirectory())
        settings = SETTINGS.format(directory=self.directory, sockets=sockets)
        (self.playbooks / "ansible.cfg").write_text(settings)
        hosts = (f"Host {name}\nHostName {one.host.address}\n" for name, one in self.servers.machines.items())
        (self.directory / "ssh_config").write_text("".join(hosts))

    def _prepare(self, name: str) -> None:
        machine = self.servers[name]
        fence_devices.install(machine)
        machine.path("/etc/systemd/system/boot-id.service").write_text(BOOT_ID_UNIT)
        shutil.copytree(debian.downloaded("12", self._kind, "python3-apt"), machine.path("/root/python3-apt"))
        machine.run(PREPARE, TIMEOUT)

    def write_key(self) -> bytes:
        command = Page("ansible", self.servers).block("(umask").splitlines()[0]
        subprocess.run(["sh", "-c", command], cwd=self.playbooks, check=True)
        return (self.playbooks / "authkey").read_bytes()

    def edit(self, name: str, old: str, new: str) -> None:
        file = self.playbooks / name
        assert file.read_text().count(old) == 1
        file.write_text(file.read_text().replace(old, new))

    def call(self, *arguments: str, meanwhile: Callable[[], None] = lambda: None) -> Run:
        """Run ansible-playbook, and keep calling `meanwhile` until it exits. No machine may be fenced."""
        log = self.directory / "ansible.log"
        with log.open("w") as output:
            process = subprocess.Popen(
                self._host.enter(["ansible-playbook", "-i", "inventory.ini", *arguments]),
                cwd=self.playbooks,
                env={**clean_environment(), **ENVIRONMENT, "HOME": str(self.directory)},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
            )

        def has_exited() -> bool:
            assert not self.servers.fenced, log.read_text()
            meanwhile()
            return process.poll() is not None

        try:
            wait_until(has_exited, RUN_TIMEOUT, log.read_text, poll=0.2)
        finally:
            process.kill()
            process.wait()
        return Run(process.returncode, log.read_text())

    def run(self, *arguments: str, meanwhile: Callable[[], None] = lambda: None) -> Run:
        """Like `call`, for a run that must succeed."""
        run = self.call(*arguments, meanwhile=meanwhile)
        assert run.status == 0, run.output
        return run

    def log(self) -> str:
        """Return the output so far of the current run."""
        return (self.directory / "ansible.log").read_text()

    def is_retrying(self, name: str, task: str) -> bool:
        return f"RETRYING: [{name}]: {task}" in self.log()


class WebController(Controller):
    """The shipped example with a second service, and a client for each service."""

    def __init__(self, directory: Path, undo: ExitStack) -> None:
        super().__init__(directory, "nginx", undo)
        self.edit("amf.conf.j2", "}\n", f"}}\n{SECOND_SERVICE}")
        self._lines_read = dict.fromkeys(SERVERS, 0)
        for service, server in SERVERS.items():
            with (directory / f"{service}.answers").open("w") as answers:
                command = self._host.enter([sys.executable, "-I", visitor.__file__, server])
                undo.callback(undo.enter_context(subprocess.Popen(command, stdout=answers)).kill)

    def _prepare(self, name: str) -> None:
        super()._prepare(name)
        machine = self.servers[name]
        machine.run("systemctl disable --now nginx; cp /etc/hostname /var/www/html/index.html", TIMEOUT)
        subprocess.run(["cp", "-a", "upper", "bare"], cwd=machine.directory, check=True)

    def rebuild(self, name: str) -> None:
        """Shut a machine down, and boot it with the disk that it had before the first playbook."""
        self.servers.shut_down(name)
        disk = self.servers[name].directory
        shutil.rmtree(disk / "upper")
        shutil.rmtree(disk / "work")
        subprocess.run(["cp", "-a", "bare", "upper"], cwd=disk, check=True)
        self.servers.switch_on(name)
        self.servers[name].run("systemctl start multi-user.target")

    def answers(self) -> dict[str, list[str]]:
        """Wait until each service answers, and return its answers since the last call, without repeats."""
        return {service: self._answers_of(service) for service in SERVERS}

    def _answers_of(self, service: str) -> list[str]:
        file = self.directory / f"{service}.answers"
        known = len(file.read_text().split())

        def lines_with_new_answer() -> list[str]:
            lines = file.read_text().split()
            return lines if len(lines) > known and lines[-1] != visitor.FAILED else []

        lines = wait_until(lines_with_new_answer, TIMEOUT, f"{service} answers")
        new = lines[self._lines_read[service] :]
        self._lines_read[service] = len(lines) - 1
        return [answer for answer, _ in groupby(new)]
