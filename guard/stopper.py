"""The process that runs a program's stop command when the guard stops that program by itself.

The guard runs each recorded command as root. This process changes to
the program's user first. Its arguments are the command, and its variable STOP_SETTINGS has the rest.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from typing import Final

from aisexec_guard.core.effects import Identity
from aisexec_guard.kernel.accounts import Accounts
from aisexec_guard.kernel.identity import NotPreparedError, apply_identity
from aisexec_guard.kernel.scripts import shell_command
from aisexec_guard.protocol import DECLARED_TIMEOUT, STOP_SETTINGS, StopSettings

NOT_FOUND: Final = 127
"""The exit status of a command that does not exist, as in a shell."""


def main() -> None:
    """Run the command, and exit with status 0 unless the stop has failed."""
    settings = StopSettings(**json.loads(os.environ.pop(STOP_SETTINGS)))
    del os.environ[DECLARED_TIMEOUT]
    status = _run(sys.argv[1:], settings)
    # A command on the service's own file system is gone after the unmount, and no retry brings it back.
    sys.exit(status if settings.is_strict and status != NOT_FOUND else 0)


def _run(argv: list[str], settings: StopSettings) -> int:
    directory = settings.directory if os.path.isdir(settings.directory) else "/"
    accounts = Accounts.take_from_environment()
    try:
        login = apply_identity(Identity(settings.user, directory, settings.limits), accounts)
        status = _call(argv, {**os.environ, **login, **settings.env})
    except (NotPreparedError, OSError) as error:
        print(error, file=sys.stderr)
        return NOT_FOUND if isinstance(error, FileNotFoundError) else 1
    return status if status >= 0 else 128 - status


def _call(argv: list[str], env: dict[str, str]) -> int:
    try:
        return subprocess.call(argv, env=env)
    except OSError as error:
        return subprocess.call(shell_command(error, argv, env), env=env)
