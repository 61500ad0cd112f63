"""etcd's Status, Alarm and MemberList, and gRPC's health check.

The NOSPACE alarm is not stored: it is raised exactly while the store is full.
"""

from __future__ import annotations

from collections.abc import Callable
from functools import partial
from typing import Any, Final

from aisexec_ipc import kv
from aisexec_tools.gateway.calls import Client
from aisexec_tools.gateway.errors import OF_STORE, UNIMPLEMENTED, UNKNOWN_SERVICE, CallError
from aisexec_tools.gateway.messages import ENUMS, Fields
from aisexec_tools.gateway.store import Store

ETCD_VERSION: Final = "3.5.24"
"""Clients choose paths and features by it. kubeadm refuses an older external etcd."""
_GET: Final = ENUMS["AlarmAction"].index("GET")
_DEACTIVATE: Final = ENUMS["AlarmAction"].index("DEACTIVATE")
_NOSPACE: Final = ENUMS["AlarmType"].index("NOSPACE")


def status_response(request: Any, header: kv.Header, size: kv.Size, is_full: bool) -> Fields:
    """Return a StatusResponse without its header."""
    db_size = max(size.size, 1)  # etcd's file is never empty, so clients divide by its size
    return {
        "version": ETCD_VERSION, "dbSize": db_size, "leader": size.coordinator, "raftIndex": size.writes,
        "raftTerm": header.term, "raftAppliedIndex": size.writes, "dbSizeInUse": db_size,
        "errors": [f"memberID:{size.coordinator} alarm:NOSPACE "] * is_full,
    }  # fmt: skip


def alarm_response(request: Any, header: kv.Header, size: kv.Size, is_full: bool) -> Fields:
    """Return an AlarmResponse without its header. Disarming lists the alarms that it has ended: none."""
    is_listed = is_full and request.action == _GET
    return {"alarms": [{"memberID": size.coordinator, "alarm": _NOSPACE}] * is_listed}


class SpaceCall:
    """A call whose one answer depends on whether the store is full. kv.Size does not count the leases."""

    def __init__(
        self, respond: Callable[[Any, kv.Header, kv.Size, bool], Fields], store: Store, client: Client
    ) -> None:
        self._respond, self._store, self._client = respond, store, client
        self._answers: dict[type, kv.Answer] = {}

    def on_request(self, request: Any) -> None:
        if getattr(request, "action", _GET) not in (_GET, _DEACTIVATE):
            raise CallError(UNIMPLEMENTED)
        for question in (kv.ListLeases(), kv.Status()):
            self._store.call(question, partial(self._on_answer, request))

    def on_last_request(self) -> None:
        """Do nothing: the answer ends the call."""

    def close(self) -> None:
        """Do nothing: a client ignores answers after its end."""

    def _on_answer(self, request: Any, answer: kv.Answer) -> None:
        if isinstance(answer.result, kv.Failure):
            self._client.end(OF_STORE[answer.result.error])
            return
        self._answers[type(answer.result)] = answer
        if self._answers.keys() == {kv.Size, kv.Leases}:
            (_, header, size), leases = self._answers[kv.Size], self._answers[kv.Leases].result
            assert isinstance(size, kv.Size)
            assert isinstance(leases, kv.Leases)
            is_full = kv.is_full(size.keys, size.size, len(leases.leases))
            fields = self._respond(request, header, size, is_full)
            self._client.send(fields, header)
            self._client.end()


class MembersCall:
    """Lists the members. The store's header tells which of them is this node."""

    def __init__(self, store: Store, client: Client) -> None:
        self._store, self._client = store, client

    def on_request(self, request: Any) -> None:
        self._store.call(kv.Status(), self._on_answer)

    def on_last_request(self) -> None:
        """Do nothing: the answer ends the call."""

    def close(self) -> None:
        """Do nothing: a client ignores answers after its end."""

    def _on_answer(self, answer: kv.Answer) -> None:
        if isinstance(answer.result, kv.Failure):
            self._client.end(OF_STORE[answer.result.error])
        else:
            self._client.send({"members": self._client.members(answer.header.nodeid)}, answer.header)
            self._client.end()


class HealthCall:
    """gRPC's health check. The gateway counts as serving if the store answers."""

    def __init__(self, store: Store, client: Client) -> None:
        self._store, self._client = store, client

    def on_request(self, request: Any) -> None:
        if request.service:  # like etcd, the gateway reports only on the whole server
            raise CallError(UNKNOWN_SERVICE)
        self._store.call(kv.Status(), self._on_answer)

    def on_last_request(self) -> None:
        """Do nothing: the answer ends the call."""

    def close(self) -> None:
        """Do nothing: a client ignores answers after its end."""

    def _on_answer(self, answer: kv.Answer) -> None:
        status = "NOT_SERVING" if isinstance(answer.result, kv.Failure) else "SERVING"
        self._client.send({"status": ENUMS["ServingStatus"].index(status)}, None)
        self._client.end()
