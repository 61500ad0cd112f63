"""What `aisctl init` and `aisctl node add` share: naming a node, and getting the files to it."""

from __future__ import annotations

import ipaddress
import os
import re
import shlex
import stat
from collections.abc import Callable, Sequence
from typing import Final, NamedTuple

import click

from aisexec.config.machine import KEY_VARIABLES, UNIT_FILES, state_obstacle
from aisexec.config.model import System
from aisexec.config.paths import DEFAULT_PATH, config_path, key_path
from aisexec.config.unit_directories import UnitDirectories

NAME: Final = re.compile(r"[A-Za-z0-9_][A-Za-z0-9_.-]{0,252}", re.ASCII)
"""The names of nodes, hosts and clusters that need no quoting in a configuration file or a shell."""

MOUNT_FIRST: Final = "If the state directory belongs on a disk of its own, mount that disk first."


class NewNode(NamedTuple):
    """A node as the command line gives it."""

    name: str
    addresses: tuple[str, ...]
    """One address or host name for each link."""


def parse_node(text: str) -> NewNode:
    """Parse NAME=ADDRESS[,ADDRESS...], or a NAME that DNS resolves. Raise click.UsageError."""
    name, equals, addresses = text.partition("=")
    if not NAME.fullmatch(name) or _is_address(name):
        raise click.UsageError(f"{name!r} is not a host name; write a node as NAME=ADDRESS")
    node = NewNode(name, tuple(addresses.split(",")) if equals else (name,))
    for address in node.addresses:
        if not is_host(address):
            raise click.UsageError(f"{address!r} is not an IP address or host name; write {name}=192.0.2.1")
    return node


def is_host(text: str) -> bool:
    """Return True for an IP address without a prefix length, and for a host name."""
    return _is_address(text) or (NAME.fullmatch(text) is not None and not text.replace(".", "").isdigit())


def _is_address(text: str) -> bool:
    try:
        ipaddress.ip_address(text)
    except ValueError:
        return False
    return re.fullmatch(r"[\w.:%-]+", text, re.ASCII) is not None  # a scope may contain anything


def default_key_path(choose: Callable[[str], str] = key_path) -> str:
    """Return the key file that the daemon reads if corosync.conf names none."""
    named = (os.environ[name] for name in KEY_VARIABLES if os.environ.get(name))
    return next(named, choose(config_path()))


def start_commands(*, has_device: bool = False) -> list[str]:
    """Return the commands that start a node which is installed like this one.

    pip installs no systemd unit, and a corosync.service beside it may be that of corosync itself.
    """
    device = ["corosync-qdevice"] if has_device else []
    if not _has_unit():
        return ["aisexec", *device]
    return [" ".join(["systemctl enable --now corosync", *device])]


def _has_unit() -> bool:
    return "aisexec" in UnitDirectories(UNIT_FILES).text("corosync.service")


def state_commands(state_dir: str, main_file: str) -> list[str]:
    """Return the command that creates the state directory, unless a node like this one does that itself."""
    if state_dir == System().state_dir and (_has_unit() or not state_obstacle(state_dir, main_file)):
        return []
    return [shlex.join(["mkdir", "-p", "-m", "750", state_dir])]


def copy_commands(paths: Sequence[str], node: NewNode) -> list[str]:
    """Return the commands that copy these files to the same paths on a node, with their modes."""
    address = node.addresses[0]
    host = f"[{address}]" if ":" in address else address
    folders: dict[str, list[str]] = {}
    for path in map(os.path.abspath, paths):
        folders.setdefault(os.path.dirname(path), []).append(path)
    commands = []
    for folder, files in folders.items():
        # scp creates no directory, and a new node is only sure to have the one that the package installs.
        if folder != os.path.dirname(DEFAULT_PATH):
            create = shlex.join(["mkdir", "-p", "-m", f"{_mode_of(folder):o}", folder])
            commands.append(shlex.join(["ssh", f"root@{address}", create]))
        commands.append(shlex.join(["scp", "-p", *files, f"root@{host}:{folder}/"]))
    return commands


def _mode_of(folder: str) -> int:
    """Return a directory's permissions, which may protect a key. Unknown permissions count as private."""
    try:
        return stat.S_IMODE(os.stat(folder).st_mode)
    except OSError:
        return stat.S_IRWXU
