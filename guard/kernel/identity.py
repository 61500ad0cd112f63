"""The user, working directory, resource limits and standard input of a started program."""

from __future__ import annotations

import grp
import os
import pwd
import resource
from collections.abc import Mapping
from contextlib import suppress
from typing import NamedTuple

from aisexec_guard.core.effects import Identity


class NotPreparedError(Exception):
    """A program's user, directory or limits cannot be applied. The message is meant for the operator."""


class Account(NamedTuple):
    """The user id, group id and login environment of a user account."""

    uid: int
    gid: int
    env: Mapping[str, str]
    """The environment variables that a login would set."""


def apply_identity(identity: Identity) -> Mapping[str, str]:
    """Apply limits, user and directory to this process; return login variables. Raises NotPreparedError."""
    for name, (soft, hard) in identity.limits.items():
        try:
            resource.setrlimit(getattr(resource, f"RLIMIT_{name.upper()}"), (soft, hard))
        except (AttributeError, OSError, ValueError) as error:
            raise NotPreparedError(f"cannot set limit {name} to {soft}:{hard}: {error}") from None
    env: Mapping[str, str] = {}
    if identity.user:
        account = find_account(identity.user)
        env = account.env
        for output in (1, 2):
            with suppress(OSError):  # lets the program open /dev/stdout and /dev/stderr
                os.fchown(output, account.uid, account.gid)
        try:
            os.initgroups(env["USER"], account.gid)
            os.setgid(account.gid)
            os.setuid(account.uid)
        except OSError as error:
            raise NotPreparedError(f"cannot switch to user {identity.user}: {error.strerror}") from None
    try:
        os.chdir(identity.directory)
    except OSError as error:
        raise NotPreparedError(f"directory {identity.directory}: {error.strerror}") from None
    return env


def find_account(user: str) -> Account:
    """Look up USER or USER:GROUP, given as names or numeric ids. Raises NotPreparedError."""
    name, _, group = user.partition(":")
    try:
        entry = pwd.getpwuid(int(name)) if name.isdecimal() else pwd.getpwnam(name)
    except (KeyError, OverflowError):
        raise NotPreparedError(f"there is no user {name} on this node") from None
    try:
        gid = entry.pw_gid
        if group:
            gid = int(group) if group.isdecimal() else grp.getgrnam(group).gr_gid
    except KeyError:
        raise NotPreparedError(f"there is no group {group} on this node") from None
    env = {"HOME": entry.pw_dir, "USER": entry.pw_name, "LOGNAME": entry.pw_name, "SHELL": entry.pw_shell}
    return Account(entry.pw_uid, gid, env)
