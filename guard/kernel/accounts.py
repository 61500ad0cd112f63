"""Looks up users, and keeps the answers, so that a name service that hangs fails no check, stop or hook.

Even a local user's groups need an answer from each source in nsswitch.conf, such as LDAP. Lookups can block,
so only the guard's children make them. They share the answers through files beside the guard's record.
"""

from __future__ import annotations

import grp
import json
import os
import pwd
import select
import signal
import zlib
from contextlib import suppress
from typing import Final, NamedTuple

from aisexec_guard.core.effects import UserLookup

ACCOUNTS_VARIABLE: Final = "AISEXEC_ACCOUNTS"
"""Passes `Accounts` to those of the guard's own programs that change their user themselves."""


class UnknownAccountError(Exception):
    """A user or group does not exist. The message is meant for the operator."""


class Account(NamedTuple):
    """The ids and the login environment of a user account."""

    uid: int
    gid: int
    env: dict[str, str]
    """The environment variables that a login would set."""
    groups: list[int]
    """The supplementary groups. `find_account` leaves them out."""


def find_account(user: str) -> Account:
    """Look up USER or USER:GROUP, given as names or numeric ids. Raises UnknownAccountError."""
    name, _, group = user.partition(":")
    try:
        entry = pwd.getpwuid(int(name)) if name.isdecimal() else pwd.getpwnam(name)
    except (KeyError, OverflowError):
        raise UnknownAccountError(f"there is no user {name} on this node") from None
    try:
        gid = entry.pw_gid
        if group:
            gid = int(group) if group.isdecimal() else grp.getgrnam(group).gr_gid
    except KeyError:
        raise UnknownAccountError(f"there is no group {group} on this node") from None
    env = {"HOME": entry.pw_dir, "USER": entry.pw_name, "LOGNAME": entry.pw_name, "SHELL": entry.pw_shell}
    return Account(entry.pw_uid, gid, env, [])


class Accounts(NamedTuple):
    """How one command finds its user. With the defaults, it only asks the name service."""

    prefix: str = ""
    """The beginning of the paths of the files with earlier answers."""
    component: str = ""
    lookup: UserLookup = UserLookup()

    def as_environment(self) -> dict[str, str]:
        return {ACCOUNTS_VARIABLE: json.dumps(self)}

    @classmethod
    def take_from_environment(cls) -> Accounts:
        """Return what the guard has passed. An older guard passes nothing."""
        try:
            prefix, component, lookup = json.loads(os.environ.pop(ACCOUNTS_VARIABLE))
            return cls(prefix, component, UserLookup(*lookup))
        except (KeyError, TypeError, ValueError):
            return cls()

    def find(self, user: str) -> Account:
        """Return an account with its groups. Raises UnknownAccountError."""
        of_start = f"start of {self.component}"
        of_user = f"user {user}"
        if self.lookup.reuses_start and (started := self._load(of_start, user)) is not None:
            return started
        earlier = self._load(of_user, user)
        if self.lookup.is_start or earlier is None:
            account = _find_with_groups(user)
        else:
            # The C library reports a name service that is down in the same way as a user that is gone.
            account = _find_within(self.lookup.timeout, user) or earlier
        if account != earlier:
            self._store(of_user, user, account)
        if self.lookup.is_start:
            self._store(of_start, user, account)
        return account

    def _path(self, key: str) -> str:
        """Return the file for a key, which may be too long for a name. The file repeats the key."""
        return f"{self.prefix}{zlib.crc32(ascii(key).encode()):08x}"

    def _load(self, key: str, user: str) -> Account | None:
        if not self.prefix:
            return None
        with suppress(OSError, TypeError, ValueError), open(self._path(key), "rb") as file:
            stored_key, stored_user, account = json.load(file)
            if (stored_key, stored_user) == (key, user):
                return Account(*account)
        return None

    def _store(self, key: str, user: str, account: Account) -> None:
        if not self.prefix:
            return
        unfinished = f"{self._path(key)}.{os.getpid()}"
        try:
            with open(os.open(unfinished, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600), "w") as file:
                json.dump([key, user, account], file)
            os.replace(unfinished, self._path(key))
        except OSError:  # /run is full. The command can run, but no later one may take an outdated answer.
            for path in (unfinished, self._path(key)):
                with suppress(OSError):
                    os.unlink(path)


def _find_with_groups(user: str) -> Account:
    account = find_account(user)
    return account._replace(groups=os.getgrouplist(account.env["USER"], account.gid))


def _find_within(seconds: float, user: str) -> Account | None:
    """Look up a user in a child, because nothing can interrupt a lookup. Return None if that fails."""
    reader, writer = os.pipe()
    with open(reader, "rb") as answer, suppress(OSError, ValueError):
        with open(writer, "w") as file:
            if not (child := os.fork()):
                try:
                    json.dump(_find_with_groups(user), file)
                    file.close()
                finally:
                    os._exit(0)
        try:
            waiting = select.poll()
            waiting.register(answer, select.POLLIN)
            if waiting.poll(1000 * seconds):
                return Account(*json.load(answer))
        finally:
            os.kill(child, signal.SIGKILL)
            os.waitpid(child, 0)
    return None
