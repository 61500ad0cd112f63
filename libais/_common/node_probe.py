"""Asks the daemon why a call is overdue, at a cost that does not grow with the number of such calls."""

from __future__ import annotations

import contextlib
import errno
import os
import weakref
from enum import Enum, auto
from typing import Final

from aisexec_ipc import deadline
from aisexec_ipc._forks import after_fork, notice_fork
from aisexec_ipc.addresses import socket_directory
from aisexec_ipc.client import connect
from aisexec_ipc.connection import Connection, IpcError
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.calls import pack_request
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_ipc.layouts.quorum import GETQUORATE_RESPONSE, SERVICE_NAME, QuorumRequest
from aisexec_ipc.waiting import Waiter, default_waiter
from libais._common.shared_query import SharedQuery
from libais.limits import QUORUM_QUERY_TIMEOUT, SHORT_MESSAGE_SIZE

STATE_AGE_MAX: Final = 0.05
"""The seconds for which the node's state is reused.  This is short, because it selects the error's class."""

OBSTACLES_AGE_MAX: Final = 1.0
"""The seconds for which the reasons why free locks wait are reused.  They are costly, and only advice."""

PROBES_MAX: Final = 64
"""The daemons whose probes a process remembers.  Only tests use more than one daemon."""


class NodeState(Enum):
    """What the local daemon reports when a call is overdue."""

    QUORATE = auto()
    NO_QUORUM = auto()
    NOT_RUNNING = auto()
    UNKNOWN = auto()


class NodeProbe:
    """The queries of all overdue calls to one daemon.

    The probe has its own connection, because the caller's may be blocked.  Connecting costs the daemon far
    more than a query, so that connection stays open for as long as the probe has an owner.
    """

    def __init__(self, waiter: Waiter) -> None:
        self._waiter = waiter
        self._owners: weakref.WeakSet[object] = weakref.WeakSet()
        self._idle: list[Connection] = []
        """The connection, while no query uses it."""
        self._state = SharedQuery(STATE_AGE_MAX, NodeState.UNKNOWN)
        self.obstacles = SharedQuery(OBSTACLES_AGE_MAX, "")

    def add_owner(self, owner: object) -> None:
        """Keep the connection open between queries, until `remove_owner`."""
        self._owners.add(owner)

    def remove_owner(self, owner: object) -> None:
        """Close the connection if this was the last owner.  A second call has no effect."""
        self._owners.discard(owner)
        self._close_if_unowned()

    def state(self) -> NodeState:
        """Return whether the daemon runs, answers and has quorum."""
        return self._state.get(self._ask, self._waiter, QUORUM_QUERY_TIMEOUT)

    def _ask(self) -> NodeState:
        try:
            with deadline.suspended(), deadline.Deadline(QUORUM_QUERY_TIMEOUT):
                answer = self._call(pack_request(QuorumRequest.GETQUORATE))
        except deadline.Expired:
            return NodeState.UNKNOWN
        except IpcError as error:
            return NodeState.NOT_RUNNING if error.errno == errno.ECONNREFUSED else NodeState.UNKNOWN
        if RESPONSE_HEADER.unpack(answer).error != CsError.OK:
            return NodeState.UNKNOWN
        return NodeState.QUORATE if GETQUORATE_RESPONSE.unpack(answer).quorate else NodeState.NO_QUORUM

    def _call(self, request: bytes) -> bytes:
        if (kept := self._take_idle()) is not None:
            with contextlib.suppress(IpcError):  # the daemon may have restarted since the last query
                return self._call_on(kept, request)
        connection = connect(
            SERVICE_NAME, max_msg_size=SHORT_MESSAGE_SIZE, timeout=QUORUM_QUERY_TIMEOUT, waiter=self._waiter
        )
        return self._call_on(connection, request)

    def _call_on(self, connection: Connection, request: bytes) -> bytes:
        try:
            answer = connection.call(request)
        except BaseException:
            connection.close()
            raise
        self._idle.append(connection)
        self._close_if_unowned()
        return answer

    def _take_idle(self) -> Connection | None:
        try:
            return self._idle.pop()
        except IndexError:
            return None

    def _close_if_unowned(self) -> None:
        if not self._owners and (connection := self._take_idle()) is not None:
            connection.close()


_probes: dict[tuple[str | int, type], NodeProbe] = {}
"""By daemon and kind of waiter."""

after_fork(_probes.clear)


def node_probe(waiter: Waiter | None = None) -> NodeProbe:
    """Return the probe of the daemon to which this thread or task would connect."""
    notice_fork()
    waiter = waiter or default_waiter()
    key = socket_directory() or _network_namespace(), type(waiter)
    if (probe := _probes.get(key)) is None:
        for oldest in list(_probes)[: 1 - PROBES_MAX]:
            _probes.pop(oldest, None)
        probe = _probes.setdefault(key, NodeProbe(waiter))
    return probe


def _network_namespace() -> int:
    """Identify this thread's network namespace, because each can have a daemon at the same address."""
    try:
        return os.stat("/proc/thread-self/ns/net").st_ino
    except (FileNotFoundError, PermissionError):
        return 0
