"""Machines with this checkout's programs, units and users, for tests of pages that need no Debian package.

tests/drop_in/systemctl.py stands in for systemd, and runs each unit as the user that it names.
"""

from __future__ import annotations

import os
import shlex
import subprocess
import sys
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path

from aisexec_tools.lab import Host, Network
from tests.harness.cluster import prefix
from tests.harness.machine import Machine
from tests.harness.pages import ROOT
from tests.harness.reader import NUMBERS, SUBNET, TIMEOUT, pipe_over_ssh

PROGRAMS = Path(sys.executable).parent
PATH = f"/run/bin:{PROGRAMS}:/usr/sbin:/usr/bin:/sbin:/bin"
PEOPLE = {"alice": 1001, "bob": 1002}


def system_users() -> list[str]:
    """Return the users that the package creates."""
    return [line.split()[1] for line in (ROOT / "etc/aisexec.sysusers").read_text().splitlines()]


class InstalledMachine(Machine):
    """A machine on which aisexec is installed but not configured."""

    def __init__(self, host: Host, directory: Path, site: InstalledSite) -> None:
        # As on real machines, a system user's id differs from node to node.
        first_id = 900 + 10 * len(site.machines)
        users = {name: uid for uid, name in enumerate(system_users(), first_id)}
        super().__init__(host, directory, users | PEOPLE)
        self._site = site
        self._environment = {name: value for name, value in os.environ.items() if name.startswith("PYTHON")}
        self._environment["PATH"] = PATH
        for unit in ROOT.glob("etc/*.service"):
            text = unit.read_text().replace("@SBINDIR@", shlex.quote(str(PROGRAMS)))
            text = text.replace("@SYSCONFDIR@", "/etc")
            self.write(f"/etc/systemd/system/{unit.name}", text.replace("@LOCALSTATEDIR@", "/var"))
        settings = "".join(f"{name}={shlex.quote(value)}\n" for name, value in self._environment.items())
        self.write("/etc/default/aisexec", (ROOT / "etc/aisexec.default").read_text() + settings)
        self.path("/var/lib/corosync").mkdir()
        systemctl = ROOT / "tests/drop_in/systemctl.py"
        self.add_program("/run/bin/systemctl", f'exec "{sys.executable}" -IS "{systemctl}" "$@"')
        self.add_program("/run/bin/journalctl", "tail -n 40 /run/units/*.log")
        self.add_program("/run/systemctl", "")  # the machine never reboots, so `enable` has nothing to do

    def add_program(self, path: str, script: str) -> None:
        """Create a shell script."""
        self.write(path, f"#!/bin/sh\n{script}\n")
        self.path(path).chmod(0o755)

    def call(self, script: str, timeout: float = TIMEOUT, keys: str = "") -> tuple[int, str]:
        """Run a shell script as root with `keys` as its input, and return its exit status and output."""
        if " | ssh root@" in script:
            (target,) = (one for one in self._site.machines.values() if f"@{one.address} " in script)
            pipe_over_ssh(script, self, target)
            return 0, ""
        done = subprocess.run(
            [*self.enter(), "sh", "-euc", script], env=self._environment, umask=0o022, input=keys, text=True,
            stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=timeout, check=False,
        )  # fmt: skip
        return done.returncode, done.stdout

    def shell(self, script: str) -> str:
        """Run a shell script as root, assert that it succeeds, and return its output."""
        status, output = self.call(script)
        assert status == 0, f"{script} on {self.address}: {status}\n{output}\n{self.call('journalctl')[1]}"
        return output

    def call_as(self, user: str, command: str) -> tuple[int, str]:
        """Run a command as another user, and return its exit status and output."""
        return self.call(f"setpriv --reuid={user} --regid={user} --init-groups {command}")


class InstalledSite(ExitStack):
    """A context manager for machines with the names and addresses of the manual's examples."""

    def __init__(self, directory: Path, names: Sequence[str]) -> None:
        super().__init__()
        self.machines: dict[str, InstalledMachine] = {}
        with ExitStack() as stack:
            self.network = stack.enter_context(Network(prefix(), SUBNET))
            for name in names:
                host = self.network.add_host(NUMBERS[name])
                self.machines[name] = InstalledMachine(host, directory / name, self)
                stack.callback(self.machines[name].close)
            self.push(stack.pop_all())
