"""Where a service listens, as libqb has it: an abstract name, and with a certain file in paths, too."""

from __future__ import annotations

import os

from aisexec_ipc.annotations import Final

ADDRESS_SIZE: Final = 108
"""Bytes of sun_path.  libqb passes all of them, so the NULs behind an abstract name are part of it."""

FORCE_FILE: Final = "/etc/libqb/force-filesystem-sockets"
"""While it exists libqb looks for paths, which a container with a network of its own can share."""

DIRECTORIES: Final = ("/run", "/tmp")
"""libqb's own default, and that of Debian's build."""


def abstract_address(service: str) -> bytes:
    """Name in the abstract namespace, which belongs to the network namespace.  Raises ValueError."""
    name = service.encode()
    if not 0 < len(name) < ADDRESS_SIZE or b"\0" in name:
        raise ValueError(f"{service!r} is no name of a service")
    return (b"\0" + name).ljust(ADDRESS_SIZE, b"\0")


def paths(service: str) -> list[str]:
    """Names in the file system; none unless the machine's administrator wants them."""
    return [f"{directory}/{service}" for directory in DIRECTORIES] if os.path.exists(FORCE_FILE) else []
