"""The socket addresses of a service, as in libqb: an abstract name, and optionally file-system paths."""

from __future__ import annotations

import os
from typing import Final

ADDRESS_SIZE: Final = 108
"""The size of sun_path.  libqb passes all of it, so the NULs after an abstract name are part of the name."""

FORCE_FILE: Final = "/etc/libqb/force-filesystem-sockets"
"""If this file exists, libqb uses socket files, which a container with its own network can share."""

DIRECTORIES: Final = ("/run", "/tmp")
"""The socket directories of upstream libqb and of Debian's build."""


def abstract_address(service: str) -> bytes:
    """Return a service's abstract socket address, which is per network namespace.  Raises ValueError."""
    name = service.encode()
    if not 0 < len(name) < ADDRESS_SIZE or b"\0" in name:
        raise ValueError(f"{service!r} is not a valid service name")
    return (b"\0" + name).ljust(ADDRESS_SIZE, b"\0")


def paths(service: str) -> list[str]:
    """Return a service's socket files, or an empty list unless FORCE_FILE exists."""
    return [f"{directory}/{service}" for directory in DIRECTORIES] if os.path.exists(FORCE_FILE) else []
