"""Finds the files of the development node that AISEXEC_SOCKET_DIR selects."""

from __future__ import annotations

import os

from aisexec.config.development import CONFIG_FILE
from aisexec_ipc.addresses import socket_directory


def selected_configuration() -> str | None:
    """Return the path of that node's main file, or None if no such node is selected."""
    directory = socket_directory()
    if directory is None:
        return None
    path = os.path.join(directory, CONFIG_FILE)
    return path if os.path.exists(path) else None
