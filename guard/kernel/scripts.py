"""Runs a script that has no #! line with the shell, as execvp(3) and keepalived do."""

from __future__ import annotations

import errno
import os
from collections.abc import Mapping, Sequence
from typing import Final, NoReturn

HEAD_SIZE: Final = 256
"""How many bytes of a file decide whether it is text."""


def execute(argv: Sequence[str], env: Mapping[str, str]) -> NoReturn:
    """Replace this process with a program or a script. Raises OSError."""
    try:
        os.execvpe(argv[0], list(argv), env)
    except OSError as error:
        command = shell_command(error, argv, env)
    os.execve(command[0], command, env)


def shell_command(error: OSError, argv: Sequence[str], env: Mapping[str, str]) -> list[str]:
    """Return the command for a script whose exec has failed with `error`. Raise that for any other file."""
    if error.errno != errno.ENOEXEC:
        raise error
    for directory in [""] if "/" in argv[0] else os.get_exec_path(env):
        path = os.path.join(directory, argv[0])
        if os.path.isfile(path) and os.access(path, os.X_OK) and _is_text(path):
            return ["/bin/sh", "--", path, *argv[1:]]
    raise error


def _is_text(path: str) -> bool:
    # A crash can leave a file empty or full of zeros, and the shell would report success for it.
    with open(path, "rb") as file:
        head = file.read(HEAD_SIZE)
    return bool(head) and b"\0" not in head
