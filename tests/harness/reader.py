"""Follows a page of the manual as a reader would: from the files of `aisctl init`, with the page's commands.
"""

from __future__ import annotations

import json
import re
import shlex
import shutil
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Protocol

from aisexec_tools.lab import Host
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
    r"(aisctl|aisexec|apt-get|cc|cibadmin|corosync|crm|crm_\w+|journalctl|kill|make|mv|pcs|scp|b2sum|ssh"
    r"|etcdctl|install|systemctl|tar|tcpdump|python3|/opt/aisexec/bin/pip)[-\w]*( |$)"
)
"""Matches lines that are commands, as opposed to file contents or output."""

CONFIG = "/etc/corosync/corosync.conf"


class Server(Protocol):
    """A running machine of any kind on which aisexec is installed."""

    host: Host

    def path(self, path: str, /) -> Path:
        """Return the path under which the test reaches one of the machine's files."""

    def shell(self, script: str, /) -> str:
        """Run a shell script as root, assert that it succeeds, and return its output."""


class Machine(Server, Protocol):
    """A server that also has systemctl and journalctl."""

    def call(self, script: str, timeout: float, keys: str = "", /) -> tuple[int, str]:
        """Run a shell script as root with `keys` as its input, and return its exit status and output."""


class Site(Protocol):
    """The machines of a test, by their names in the manual."""

    @property
    def machines(self) -> Mapping[str, Machine]: ...


def init_cluster(
    servers: Mapping[str, Server], command: str = "aisctl init", edit: Callable[[str], str] = str
) -> None:
    """Run `aisctl init` on the first server, and copy its files to the others as it says.

    Every test of a page begins here, so that the files have the text, modes and owners that users get. The
    servers are added to a command that names no node. `edit` changes corosync.conf before it is copied.
    """
    first, *others = servers.values()
    if "=" not in command:
        command += "".join(f" {name}={server.host.address}" for name, server in servers.items())
    output = first.shell(f"{command} --json")
    steps = json.loads(output[output.index("{") :])["next_steps"]
    first.path(CONFIG).write_text(edit(first.path(CONFIG).read_text()))
    copies = [shlex.split(step) for step in steps if step.startswith("scp ")]
    for other, (_, option, *files, target) in zip(others, copies, strict=True):
        assert (option, target) == ("-p", f"root@{other.host.address}:/etc/corosync/")
        for file in files:
            shutil.copy2(first.path(file), other.path(file))


def with_fencing(text: str, agent: str) -> str:
    """Return corosync.conf with a fence device, as in fencing.md. Each node's outlet has the node's name."""
    text = re.sub(r"^( +)name: (\S+)\n", r"\g<0>\1fence: plug=\2\n", text, flags=re.M)
    return f"{text}amf {{\n    fence: {agent}\n}}\n"


def pipe_over_ssh(command: str, source: Server, target: Server) -> None:
    """Carry out `COMMAND | ssh HOST COMMAND` on servers that have no SSH."""
    sender, receiver = re.split(r" \| ssh \S+ ", command)
    source.shell(f"install -m 600 /dev/null /run/piped; {sender} >/run/piped")
    shutil.move(source.path("/run/piped"), target.path("/run/piped"))
    target.shell(f"{receiver} </run/piped; rm /run/piped")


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

    def run_block(self, words: str, on: str, values: Mapping[str, str] | None = None, keys: str = "") -> str:
        """Run the first code block that has these words, with its placeholders replaced by `values`."""
        found = [block for block in self.blocks if words in block.text]
        assert found, f"{self.path} has no code block with {words!r}"
        self.left = [command for command in self.left if command not in commands(found[0])]
        script = found[0].text
        for word, value in (values or {}).items():
            assert word in script, script
            script = script.replace(word, value)
        return self._type(script, on, keys=keys)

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

    def _wait_for_output(self, machine: Machine, command: str, see: str) -> str:
        """Repeat the command until its output contains `see`, and return that output."""
        output = ""

        def has_output() -> bool:
            nonlocal output
            output = machine.call(f"cd /root\n{command}", TIMEOUT)[1]
            return see in output

        def explain() -> str:
            log = machine.call("journalctl -n 40 --no-pager", TIMEOUT)[1]
            return f"{self.name}: {command} on {machine} did not print {see!r}:\n{output}\n{log}"

        wait_until(has_output, TIMEOUT, explain)
        return output

    def block(self, start: str) -> str:
        """Return the code block that begins with `start`."""
        texts = [block.text for block in self.blocks if block.text.startswith(start)]
        assert texts, f"{self.path} has no code block that begins with {start!r}"
        return texts[0]

    def section(self, heading: str) -> str:
        """Return the text between a heading and the next one."""
        found = re.search(rf"^#+ {re.escape(heading)}\n(.*?)(?=^#+ |\Z)", self.path.read_text(), re.M | re.S)
        assert found, f"{self.path} has no heading {heading!r}"
        return found[1]

    def write(self, start: str, path: str, on: str) -> None:
        """Write the code block that begins with `start` to `path` on the machines."""
        for name in on.split():
            self.site.machines[name].path(path).write_text(self.block(start))

    def add_to_copy(self, text: str, on: str) -> None:
        """Copy corosync.conf to root's directory on a machine, and add text to the copy."""
        machine = self.site.machines[on]
        machine.shell(f"cp {CONFIG} /root/")
        with machine.path("/root/corosync.conf").open("a") as file:
            file.write(text)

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
