"""Locates an existing installation of the development versions of corosync and libknet.

AISEXEC_COROSYNC_NEXT names the prefix that both are installed in. corosync must have its default build
options, which support only encrypted knet links.
"""

from __future__ import annotations

import os
import re
from pathlib import Path

from tests.harness.needs import NEXT_VARIABLE

PKG_CONFIG_FILES = {"corosync": "corosync.pc", "kronosnet": "libknet.pc"}


def installed() -> Path:
    """Return the installation prefix."""
    return Path(os.environ[NEXT_VARIABLE])


def version(name: str) -> str:
    """Return the installed version of "corosync" or "kronosnet" in the format of `git describe`."""
    text = (installed() / "lib" / "pkgconfig" / PKG_CONFIG_FILES[name]).read_text()
    (number,) = re.findall(r"^Version: *(\S+)", text, re.M)
    # A build from git writes 3.1.10.24-65235 for the 24th commit after 3.1.10.
    return re.sub(r"\.(\d+)-", r"-\1-", number, count=1)
