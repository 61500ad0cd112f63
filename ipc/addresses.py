"""The socket addresses of a service, as in libqb: an abstract name, and optionally file-system paths."""

from __future__ import annotations

import os
from contextvars import ContextVar, copy_context
from typing import Final

from aisexec_ipc._cleanup import Override

ADDRESS_SIZE: Final = 108
"""The size of sun_path.  libqb passes all of it, so the NULs after an abstract name are part of the name."""

FORCE_FILE: Final = "/etc/libqb/force-filesystem-sockets"
"""If this file exists, libqb uses socket files, which a container with its own network can share."""

DIRECTORIES: Final = ("/run", "/tmp")
"""The socket directories of upstream libqb and of Debian's build."""

DIRECTORY_VARIABLE: Final = "AISEXEC_SOCKET_DIR"
"""This environment variable names the only directory in which a daemon listens or a client connects."""

DIRECTORY_BYTES_MAX: Final = ADDRESS_SIZE - len("/votequorum\0")
"""The longest path of a socket directory that leaves room for the name of every service."""

CONTAINER_DIRECTORY: Final = "/run/aisexec-sockets"
"""If this directory exists, the machine's daemon also listens there.  Containers can mount it."""

_selected: Final[ContextVar[str | None]] = ContextVar("socket_directory")


def socket_directory() -> str | None:
    """Return the directory that replaces the machine's socket addresses, or None."""
    return _selected.get(os.environ.get(DIRECTORY_VARIABLE) or None)


def is_directory_selected() -> bool:
    """Return True inside `using_directory`, where DIRECTORY_VARIABLE has no effect."""
    return _selected in copy_context()


def using_directory(directory: str | None) -> Override:
    """Override DIRECTORY_VARIABLE for this thread or task.  None selects the machine's daemon."""
    return Override(_selected, directory)


def abstract_address(service: str) -> bytes:
    """Return a service's abstract socket address, which is per network namespace.  Raises ValueError."""
    name = service.encode()
    if not 0 < len(name) < ADDRESS_SIZE or b"\0" in name:
        raise ValueError(f"{service!r} is not a valid service name")
    return (b"\0" + name).ljust(ADDRESS_SIZE, b"\0")


def paths(service: str) -> list[str]:
    """Return a service's socket files, or an empty list unless FORCE_FILE exists."""
    return [f"{directory}/{service}" for directory in DIRECTORIES] if os.path.exists(FORCE_FILE) else []


def listening_paths(service: str) -> list[str]:
    """Return the socket files on which the machine's daemon listens besides the abstract address."""
    for_containers = [f"{CONTAINER_DIRECTORY}/{service}"] if os.path.isdir(CONTAINER_DIRECTORY) else []
    return [*paths(service), *for_containers]
