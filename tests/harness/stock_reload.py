"""Describes how the installed corosync-cfgtool reports a reload that an aisexec daemon has refused."""

import re
import subprocess

INVALID_PARAM = 7


def prints_reload_error():
    """Return true if the tool prints `config.reload_error_message`, as it does from version 3.1.9 on."""
    banner = subprocess.check_output(["corosync", "-v"], text=True)
    version = re.search(r"(\d+)\.(\d+)\.(\d+)", banner).groups()
    return tuple(map(int, version)) >= (3, 1, 9)


def refusal_status():
    """Return the tool's exit status. A tool that prints the message exits with 1."""
    return 1 if prints_reload_error() else INVALID_PARAM
