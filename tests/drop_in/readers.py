"""Runs the commands of a manual page on fresh Debian machines, as a reader would."""

from __future__ import annotations

import re
import shutil
import subprocess
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from aisexec_tools.lab import Network
from tests.drop_in.debian import DebianMachine
from tests.harness.cluster import prefix
from tests.harness.pages import ROOT, Block, blocks
from tests.harness.wait import wait_until

SUBNET = "192.0.2"
"""The subnet that the manual uses in its examples."""

NUMBERS = {"alpha": 1, "beta": 2, "gamma": 3, "witness": 9}

TIMEOUT = 240.0
"""Timeout in seconds for a command, or for its expected output to appear."""

RUN_TIME = 5
"""Seconds for which a command that never exits is left running."""

PROGRAM = re.compile(
    r"(aisctl|aisexec|apt-get|cc|cibadmin|corosync|crm|crm_\w+|journalctl|kill|make|mv|pcs|scp|sha256sum|ssh"
    r"|systemctl|tar|tcpdump|python3|/opt/aisexec/bin/pip)[-\w]*( |$)"
)
"""Matches lines that are commands, as opposed to file contents or output."""

# The manual assumes that root can reach the other nodes by SSH.
SSH = """\
install -m 700 -d /root/.ssh
cp /root/key /root/.ssh/id_ed25519
cp /root/key.pub /root/.ssh/authorized_keys
echo 'StrictHostKeyChecking accept-new' >/root/.ssh/config
chmod 600 /root/.ssh/*
"""


def file_name(package: Path) -> str:
    """Return the file name that dpkg-buildpackage would give the package."""
    command = ["dpkg-deb", "--show", "--showformat=${Package}_${Version}_${Architecture}.deb", str(package)]
    return subprocess.run(command, capture_output=True, text=True, check=True).stdout


class Site:
    """A set of Debian machines on one network, each with the aisexec package file in /root."""

    def __init__(
        self, release: str, directory: Path, names: Sequence[str], package: Path, kind: str = "fresh"
    ) -> None:
        """Boot the machines. `kind` selects a base image of tests/drop_in/debian.py."""
        self.network = Network(prefix(), SUBNET)
        self.machines: dict[str, DebianMachine] = {}
        directory.mkdir(parents=True, exist_ok=True)
        self._key = directory / "key"
        subprocess.run(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", str(self._key)], check=True)
        try:
            for name in names:
                host = self.network.add_host(NUMBERS[name])
                self.machines[name] = DebianMachine(name, host, directory / name, release, kind)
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


class Page:
    """A page whose commands must each be run or explicitly skipped.

    `name` is a page in docs/operating, or FOLDER/PAGE, without the suffix.
    """

    def __init__(self, name: str, site: Site) -> None:
        self.name = name
        self.site = site
        self.path = ROOT / "docs" / f"{name if '/' in name else f'operating/{name}'}.md"
        self.blocks = list(blocks([self.path]))
        self.commands = [line for block in self.blocks for line in commands(block)]
        self.left = list(self.commands)
        self.skipped: dict[str, str] = {}

    def command(self, start: str) -> str:
        """Return the page's command that begins with `start`, and mark it as covered."""
        inline = re.findall("`([^`]+)`", self.path.read_text().replace("```", ""))
        found = [line for line in [*self.left, *self.commands, *inline] if line.startswith(start)]
        assert found, f"{self.path} has no command `{start}...`"
        if found[0] in self.left:
            self.left.remove(found[0])
        return found[0]

    def type(self, start: str, on: str, *, see: str = "", keys: str = "", never_exits: bool = False) -> str:
        """Run the command that begins with `start` on the machines in `on`, and return the last output.

        The command is repeated until its output contains `see`. `keys` is its standard input. With
        `never_exits`, the command is stopped after RUN_TIME.
        """
        return self._type(self.command(start), on, see, keys, never_exits)

    def type_at_once(self, start: str, on: str, keys: str = "") -> None:
        """Run the command on all the machines concurrently."""
        command = self.command(start)
        with ThreadPoolExecutor() as pool:
            list(pool.map(lambda name: self._type(command, name, keys=keys), on.split()))

    def type_with(self, start: str, on: str, values: dict[str, str]) -> str:
        """Run the command with some of its words replaced by `values`."""
        command = self.command(start)
        for word, value in values.items():
            assert word in command, command
            command = command.replace(word, value)
        return self._type(command, on)

    def _type(self, command: str, on: str, see: str = "", keys: str = "", never_exits: bool = False) -> str:
        if never_exits:
            command = f"TERM=xterm timeout {RUN_TIME} {command.partition('#')[0]} || [ $? = 124 ]"
        output = ""
        for name in on.split():
            machine = self.site.machines[name]
            status, output = machine.call(f"cd /root\n{command}", TIMEOUT, keys)
            assert see or status == 0, f"{self.name}: {command} on {machine}: {status}\n{output}"
            if see not in output:
                output = self._wait_for_output(machine, command, see)
        return output

    def _wait_for_output(self, machine: DebianMachine, command: str, see: str) -> str:
        """Repeat the command until its output contains `see`, and return that output."""
        output = ""

        def has_output() -> bool:
            nonlocal output
            output = machine.call(f"cd /root\n{command}", TIMEOUT)[1]
            return see in output

        def explain() -> str:
            log = machine.call("journalctl -n 40 --no-pager", TIMEOUT)[1]
            return f"{self.name}: {command} on {machine} did not print {see!r}:\n{output}\n{log}"

        wait_until(has_output, TIMEOUT, explain, poll=0.5)
        return output

    def block(self, start: str) -> str:
        """Return the code block that begins with `start`."""
        texts = [block.text for block in self.blocks if block.text.startswith(start)]
        assert texts, f"{self.path} has no code block that begins with {start!r}"
        return texts[0]

    def write(self, start: str, path: str, on: str) -> None:
        """Write the code block that begins with `start` to `path` on the machines."""
        for name in on.split():
            self.site.machines[name].path(path).write_text(self.block(start))

    def skip(self, start: str, why: str) -> None:
        """Record why a command cannot be run in this test."""
        self.skipped[self.command(start)] = why

    def end(self) -> None:
        """Assert that every command was run or skipped, and print the skipped ones."""
        for command, why in self.skipped.items():
            print(f"{self.name}: skipped: {command}\n    {why}")
        assert not self.left, f"{self.name}: commands that were not run: {self.left}"


def commands(block: Block) -> list[str]:
    """Return the block's commands: the lines after a `$` prompt, or those that match PROGRAM."""
    lines = block.text.splitlines()
    if lines[0].startswith("$ "):
        return [line[2:] for line in lines if line.startswith("$ ")]
    return [line for line in lines if PROGRAM.match(line)] if PROGRAM.match(lines[0]) else []
