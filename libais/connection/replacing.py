"""Moves a process's connections to an empty node that takes the place of their daemon, as in tests.

A connection survives a restart by itself.  But it would keep what it has received from the old node, and it
would subscribe again only in its next call, and so miss what a test has sent before that.
"""

from __future__ import annotations

import contextlib
import gc
from collections.abc import Iterator
from typing import Any

from libais.connection.held_locks import held_locks
from libais.connection.kv_background import Background
from libais.connection.kv_leases import ENDED, Lease
from libais.connection.kv_watches import Watch
from libais.connection.session import Link, Session, all_sessions, close_unused_sessions
from libais.connection.streams import Group
from libais.errors import CsException


def open_sessions() -> list[Session]:
    """Return the connections that the program still uses."""
    gc.collect()  # a cycle would otherwise keep what an earlier test has dropped
    close_unused_sessions()
    return [session for session in all_sessions() if not session.closed]


@contextlib.contextmanager
def replacing_node(directory: str, timeout: float) -> Iterator[None]:
    """Enter this after the daemon in `directory` has exited, and start the empty node in the block."""
    links: list[Link[Any, Any]] = []
    for session in open_sessions():
        if session.directory == directory:
            session.close_unused()
            held_locks.remove_session(session)  # a lost lock would stop its owner's later changes
            links += session.links.copy()
    watches = [watch for link in links for watch in _forget_node(link)]
    yield
    for link in filter(_is_wanted, links):
        with contextlib.suppress(CsException):  # the object's next call raises the error
            link.call("reopening", lambda _: None, timeout)
    for watch in watches:
        if not watch.closed:
            watch._open(timeout)


def _user_of(link: Link[Any, Any]) -> object:
    return None if link.user is None else link.user()


def _forget_node(link: Link[Any, Any]) -> Iterator[Watch]:
    """Report the link's losses, drop what it has received, and yield its watches."""
    link.drop_if_broken()
    link.forget_received()
    if isinstance(background := _user_of(link), Background):
        for member in list(background._members):
            if isinstance(member, Lease):
                member._lose(ENDED)
            elif isinstance(member, Watch):
                member._forget_store()
                yield member


def _is_wanted(link: Link[Any, Any]) -> bool:
    """Return True for an object of the program.  A group outlives its dropped connection, but is unwanted."""
    user, connection = _user_of(link), link.session.user
    if isinstance(user, Group):
        return connection is not None and connection() is not None
    return user is not None
