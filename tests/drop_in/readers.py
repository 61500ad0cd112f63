"""Fresh Debian machines on which tests/harness/reader.py runs the manual's commands."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Mapping, Sequence
from pathlib import Path

from aisexec_tools.lab import Network
from tests.drop_in.debian import DebianMachine
from tests.harness.cluster import prefix
from tests.harness.reader import NUMBERS, SUBNET, TIMEOUT

# The manual assumes that root can reach the other nodes by SSH.
SSH = """\
install -m 700 -d /root/.ssh
cp /root/key /root/.ssh/id_ed25519
cp /root/key.pub /root/.ssh/authorized_keys
echo 'StrictHostKeyChecking accept-new' >/root/.ssh/config
chmod 600 /root/.ssh/*
"""

# The machines have no route to Debian, so apt gets a repository of the files in /srv/mirror.
MIRROR = """\
cd /srv/mirror
for file in *.deb; do
    dpkg-deb --field "$file"
    printf 'Filename: ./%s\\nSize: %s\\n' "$file" "$(stat --format=%s "$file")"
    printf 'SHA256: %.64s\\n\\n' "$(sha256sum "$file")"
done >Packages
echo 'deb [trusted=yes] file:/srv/mirror ./' >/etc/apt/sources.list
apt-get update
"""


def add_mirror(machine: DebianMachine, packages: Path) -> None:
    """Let apt install the packages in a directory of `debian.downloaded`. This installs nothing."""
    shutil.copytree(packages, machine.path("/srv/mirror"))
    machine.run(MIRROR, TIMEOUT)


def file_name(package: Path) -> str:
    """Return the file name that dpkg-buildpackage would give the package."""
    command = ["dpkg-deb", "--show", "--showformat=${Package}_${Version}_${Architecture}.deb", str(package)]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


class Site:
    """A set of Debian machines on one network, each with the aisexec package file in /root."""

    def __init__(
        self,
        release: str,
        directory: Path,
        names: Sequence[str],
        package: Path,
        kind: str = "fresh",
        shared: Mapping[str, Path] | None = None,
        links: int = 1,
    ) -> None:
        """Boot the machines. `kind` selects a base image of tests/drop_in/debian.py.

        `shared` has directories that all machines see, by their mount points.
        """
        self.network = Network(prefix(), SUBNET, links)
        self.machines: dict[str, DebianMachine] = {}
        directory.mkdir(parents=True, exist_ok=True)
        self._key = directory / "key"
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(self._key)], check=True)
        try:
            for name in names:
                host = self.network.add_host(NUMBERS[name])
                self.machines[name] = DebianMachine(name, host, directory / name, release, kind)
                self.machines[name].shared = shared or {}
                self._set_up(self.machines[name], names, package)
        except BaseException:
            self.close()
            raise

    def _set_up(self, machine: DebianMachine, names: Sequence[str], package: Path) -> None:
        machine.boot()
        hosts = "".join(f"{SUBNET}.{NUMBERS[name]} {name}\n" for name in names)
        machine.path("/etc/hosts").write_text(f"127.0.0.1 localhost\n{hosts}")
        for file in (self._key, self._key.with_suffix(".pub")):
            shutil.copy(file, machine.path(f"/root/{file.name}"))
        shutil.copy(package, machine.path(f"/root/{file_name(package)}"))
        machine.run(SSH)

    def close(self) -> None:
        for machine in self.machines.values():
            machine.close()
        self.network.close()
