"""The user, working directory, resource limits and standard input of a started program."""

from __future__ import annotations

import os
import resource
from collections.abc import Mapping
from contextlib import suppress

from aisexec_guard.core.effects import Identity
from aisexec_guard.kernel.accounts import Accounts, UnknownAccountError


class NotPreparedError(Exception):
    """A program's user, directory or limits cannot be applied. The message is meant for the operator."""


def apply_identity(identity: Identity, accounts: Accounts) -> Mapping[str, str]:
    """Apply limits, user and directory to this process; return login variables. Raises NotPreparedError."""
    try:  # first, because the limits may forbid a process or a file
        account = accounts.find(identity.user) if identity.user else None
    except UnknownAccountError as error:
        raise NotPreparedError(str(error)) from None
    for name, (soft, hard) in identity.limits.items():
        try:
            resource.setrlimit(getattr(resource, f"RLIMIT_{name.upper()}"), (soft, hard))
        except (AttributeError, OSError, ValueError) as error:
            raise NotPreparedError(f"cannot set limit {name} to {soft}:{hard}: {error}") from None
    env: Mapping[str, str] = {}
    if account is not None:
        env = account.env
        for output in (1, 2):
            with suppress(OSError):  # lets the program open /dev/stdout and /dev/stderr
                os.fchown(output, account.uid, account.gid)
        try:
            os.setgroups(account.groups)
            os.setgid(account.gid)
            os.setuid(account.uid)
        except OSError as error:
            raise NotPreparedError(f"cannot switch to user {identity.user}: {error.strerror}") from None
    try:
        os.chdir(identity.directory)
    except OSError as error:
        raise NotPreparedError(f"directory {identity.directory}: {error.strerror}") from None
    return env
