"""Writes the configuration of a node for development and tests."""

from __future__ import annotations

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from aisexec.config.amf.load import PATH_VARIABLES as AMF_PATH_VARIABLES
from aisexec.config.machine import KEY_VARIABLES

CONFIG_FILE: Final = "aisexec-dev.conf"
KEY_BYTES: Final = 256

FOREIGN_VARIABLES: Final = (*AMF_PATH_VARIABLES, "AISEXEC_UNIT", "NOTIFY_SOCKET")
"""The environment variables that would tie a development node to the services of the machine's daemon."""

# The frames are encrypted even on loopback, because every local user can send to the port.
_TEXT: Final = """\
# This file is rewritten whenever the development node starts.
totem {{
    version: 2
    cluster_name: dev
    transport: udpu
    secauth: on
    token: {token}
    token_coefficient: 0
    interface {{
        linknumber: 0
        mcastport: {port}
    }}
}}
nodelist {{
{nodes}}}
quorum {{
    provider: corosync_votequorum
}}
system {{
    state_dir: .
    sched_rr: no
    move_to_root_cgroup: no
}}
uidgid {{
    uid: {uid}
}}
logging {{
    to_stderr: yes
    to_syslog: no
    timestamp: hires
}}
"""


def write_configuration(directory: Path, addresses: Sequence[str], port: int, token_ms: int) -> Path:
    """Write the configuration file and return its path. The daemon must start in `directory`."""
    nodes = "".join(
        f"    node {{\n        nodeid: {nodeid}\n        name: node{nodeid}\n"
        f"        ring0_addr: {address}\n    }}\n"
        for nodeid, address in enumerate(addresses, start=1)
    )
    path = directory / CONFIG_FILE
    path.write_text(_TEXT.format(token=token_ms, port=port, nodes=nodes, uid=os.getuid()))
    return path


def provide_key(directory: Path) -> dict[str, str]:
    """Create a key in `directory` unless it has one, and return the environment that selects it."""
    path = directory / "authkey"
    with suppress(FileExistsError), open(path, "xb", opener=_open_private) as file:
        file.write(os.urandom(KEY_BYTES))
    return {KEY_VARIABLES[0]: str(path)}


def _open_private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o400)
