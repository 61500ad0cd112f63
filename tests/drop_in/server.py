"""Machines with services, ssh and pcsd, on which aisexec can replace corosync."""

from __future__ import annotations

import re
import shutil
import subprocess
import sys
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from aisexec_tools.lab import Host, Network
from tests.drop_in.cluster import LOG
from tests.drop_in.machine import OWN, ROOT, Machine
from tests.harness.cluster import prefix
from tests.harness.wait import wait_until

BIN = Path(sys.executable).parent
"""The directory of this checkout's commands."""

LAYERED = ("etc", "root", "var")
"""These directories are overlays: machines see the host's files, and their writes are private."""

PASSWORD = "of-this-test"
"""The password of root and hacluster on the test machines."""

COMMANDS: Mapping[str, str] = {
    "/usr/sbin/corosync": "aisexec",
    "/usr/sbin/corosync-cfgtool": "corosync-cfgtool",
    "/usr/sbin/corosync-cmapctl": "corosync-cmapctl",
    "/usr/sbin/corosync-cpgtool": "corosync-cpgtool",
    "/usr/sbin/corosync-keygen": "corosync-keygen",
    "/usr/sbin/corosync-quorumtool": "corosync-quorumtool",
    "/usr/bin/corosync-blackbox": "corosync-blackbox",
}
"""The aisexec command that replaces each of corosync's."""

# sysrq and watchdog devices are masked, so that sbd and Pacemaker cannot reset the host.
PREPARE = f"""\
for path in {" ".join(LAYERED)}; do
    layer="$own/layers/$path"
    mount -t overlay -o "lowerdir=/$path,upperdir=$layer,workdir=$layer.work" none "/$path"
done
for path in /proc/sysrq-trigger /proc/sys/kernel/sysrq /dev/watchdog*; do
    if [ -e "$path" ]; then mount --bind /dev/null "$path"; fi
done
cp /usr/bin/systemctl "$own/run/systemctl"
mount --bind {Path(__file__).with_name("systemctl.py")} /usr/bin/systemctl
"""

TIMEOUT = 60.0
"""The timeout for a service to start or for Pacemaker to elect a DC, in seconds."""


class StockServer(Machine):
    """A machine with its own files and services that runs corosync."""

    prepare = PREPARE
    environment = ("-i", "HOME=/root", "PATH=/usr/sbin:/usr/bin:/sbin:/bin", "LANG=C.UTF-8", "TERM=dumb")

    def __init__(self, name: str, host: Host, directory: Path) -> None:
        super().__init__(name, host, directory)
        for path in LAYERED:
            self.path(f"layers/{path}").mkdir(parents=True)
            self.path(f"layers/{path}.work").mkdir()

    def do(self, line: str) -> str:
        """Run a command line, assert that it succeeds, and return its output."""
        return self.run(line.split(), timeout=120)

    def wait_output(self, line: str, pattern: str, timeout: float = TIMEOUT) -> str:
        """Repeat a command until its output matches the pattern, and return that output."""
        seen = ""

        def found() -> bool:
            nonlocal seen
            _, seen = self.call(line.split(), timeout=60)
            return re.search(pattern, seen, re.M) is not None

        wait_until(found, timeout, lambda: f"{pattern!r} in what {line!r} prints on {self}\n{seen}")
        return seen

    def wait_online(self, names: Iterable[str]) -> None:
        """Wait until Pacemaker has quorum and reports exactly these nodes as online."""
        listed = " ".join(sorted(names))
        self.wait_output("crm_mon -1", rf"(?s)partition with quorum.*Online: \[ {listed} \]")

    def logged_errors(self) -> list[str]:
        """Return the errors and tracebacks in the daemon's log."""
        file = self.path(LOG)
        text = file.read_text(errors="replace") if file.exists() else ""
        return re.findall(r"^.* (?:error|crit|alert|emerg) +\[.*|^Traceback.*", text, re.M)


class Server(StockServer):
    """A machine on which aisexec's commands and unit replace corosync's."""

    prepare = PREPARE + "\n".join(f"mount --bind {BIN}/{ours} {path}" for path, ours in COMMANDS.items())

    def __init__(self, name: str, host: Host, directory: Path) -> None:
        super().__init__(name, host, directory)
        unit = (ROOT / "etc/corosync.service").read_text()
        for word, place in {"@SBINDIR@": str(BIN), "@SYSCONFDIR@": "/etc", "@LOCALSTATEDIR@": "/var"}.items():
            unit = unit.replace(word, place)
        file = self.path("layers/etc/systemd/system/corosync.service")
        file.parent.mkdir(parents=True)
        file.write_text(unit)


KINDS = {"s": StockServer, "a": Server}


class Servers:
    """A context manager for machines node1 to nodeN on one switch, of the `KINDS` in `mix`."""

    def __init__(self, mix: str, directory: Path, links: int = 1) -> None:
        self.network = Network(prefix(), links=links)
        self.machines: list[StockServer] = []
        try:
            for number, kind in enumerate(mix, start=1):
                name = f"node{number}"
                self.machines.append(KINDS[kind](name, self.network.add_host(number), directory / name))
            hosts = "".join(f"{each.host.address} {each.name}\n" for each in self.machines)
            for machine in self.machines:
                machine.path("layers/etc/hosts").write_text(f"127.0.0.1 localhost\n{hosts}")
                self._let_in(machine, directory / "id_rsa")
        except BaseException:
            self.close()
            raise

    def _let_in(self, machine: Machine, key: Path) -> None:
        """Install the shared ssh key for root and hacluster, and authorise it."""
        if not key.exists():
            subprocess.run(["ssh-keygen", "-q", "-t", "rsa", "-N", "", "-f", key], check=True)
        for user, home in {"root": "root", "hacluster": "var/lib/pacemaker"}.items():
            place = machine.path(home if home in OWN else f"layers/{home}") / ".ssh"
            place.mkdir(mode=0o700)
            shutil.copy(key, place)
            for name in ("id_rsa.pub", "authorized_keys"):
                shutil.copy(key.with_suffix(".pub"), place / name)
            (place / "config").write_text("StrictHostKeyChecking no\nLogLevel ERROR\n")
            subprocess.run(["chown", "-R", user, place], check=True)

    def start(self, *services: str) -> None:
        """Boot all machines and start these services on them."""
        for machine in self.machines:
            machine.boot()
            machine.run(["sh", "-c", f"printf 'root:{PASSWORD}\\nhacluster:{PASSWORD}\\n' | chpasswd"])
            # sbd's package enables it, but these machines have no watchdog.
            machine.call(["systemctl", "disable", "sbd.service"])
            for service in services:
                machine.do(f"systemctl start {service}")

    def close(self) -> None:
        """Power off all machines and remove the network."""
        for machine in self.machines:
            machine.close()
        self.network.close()

    def __enter__(self) -> Servers:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Iterator[StockServer]:
        return iter(self.machines)
