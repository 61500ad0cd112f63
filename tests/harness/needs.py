"""Checks whether this machine can run tests with real clusters."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from tests.harness import abilities

COMMANDS = {
    "ip": "iproute2",
    "nft": "nftables",
    "nsenter": "util-linux",
    "setpriv": "util-linux",
    "gcc": "gcc",
}
"""The Debian package of each required command."""

MAIN_VARIABLE = "AISEXEC_COROSYNC_MAIN"
"""This environment variable names the installation prefix of corosync's main branch."""

NEXT_VARIABLE = "AISEXEC_COROSYNC_NEXT"
"""This environment variable names the installation prefix for `tests.harness.next_corosync`."""

CPG_HEADER = Path("/usr/include/corosync/cpg.h")


def missing(mix: str) -> str:
    """Return why this mix of nodes (`tests.harness.node.KINDS`) cannot run here, or "" if it can."""
    if reason := abilities.missing("namespaces", "mounts"):
        return reason
    packages = {package for command, package in COMMANDS.items() if shutil.which(command) is None}
    if not CPG_HEADER.exists():
        packages.add("libcpg-dev")
    if "s" in mix and shutil.which("corosync") is None:
        packages.add("corosync")
    if "m" in mix and MAIN_VARIABLE not in os.environ:
        return f"needs corosync's main branch, built with --enable-unencrypted --enable-udpu: {MAIN_VARIABLE}"
    if "n" in mix and NEXT_VARIABLE not in os.environ:
        return f"needs an installation of the next corosync and libknet: {NEXT_VARIABLE}"
    return f"needs packages: {' '.join(sorted(packages))}" if packages else ""
