"""Builds the executives of simulated nodes: for corosync, the previous release, and nodes with own files."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from typing import Any, ClassVar, Final
from unittest.mock import patch

from aisexec.limits import SYNC_SERVICES_MAX
from aisexec.services import registry
from aisexec.services.base.messages import (
    AISEXEC_MARK,
    EXEC_HEADER,
    OLDEST_LEVEL,
    SERVICE_BUILD,
    SyncMessage,
)
from aisexec.services.base.service import Context, Message, Service
from aisexec.services.configuration.definitions.engine import Definitions
from aisexec.services.configuration.reload import Reload
from aisexec.services.data.evs.engine import Evs
from aisexec.services.data.kv.engine import KeyValue
from aisexec.services.data.kv.messages import Function
from aisexec_tools.sim.cluster.watched import WatchedExecutive

COROSYNC_SERVICES: Final = range(8)
"""The ids of corosync's services: cmap, cfg, cpg, quorum, pload, votequorum, mon and wd."""

LEVEL_AT: Final = SYNC_SERVICES_MAX - len(AISEXEC_MARK) - 3
"""The place of the protocol level in a service list. The other words that aisexec adds follow it."""

NEW_STORE_MESSAGES: Final = Function.APPLICATION_WRITES, Function.RESERVE_WRITES


class _AbsentEvs(Evs):
    """A stand-in for EVS, which an executive cannot be built without. No client or other node can see it."""

    socket: ClassVar[str | None] = None
    syncs: ClassVar[bool] = False

    def messages(self) -> Mapping[int, Message]:
        return {}


@contextmanager
def corosync_services() -> Iterator[None]:
    """Give only corosync's services to the executives that are built in this context."""

    def make_services(context_for: Callable[[str], Context]) -> dict[int, Service]:
        made = {
            n: service for n, service in registry.make_services(context_for).items() if n in COROSYNC_SERVICES
        }
        return made | {Evs.id: _AbsentEvs(context_for(Evs.subsystem))}

    with patch("aisexec.node.executive.make_services", make_services):
        yield


class _SilentDefinitions(Definitions):
    """A definitions service that neither exchanges definitions nor votes."""

    def sync_process(self) -> bool:
        return True

    def sync_activate(self) -> None:
        pass

    def on_synchronised(self) -> None:
        pass


class _UncheckedReload(Reload):
    """Applies the node's own file without comparing it with the other nodes' files."""

    @classmethod
    def create(cls, context: Context, others: Mapping[int, Service]) -> Service:
        return cls(context, None)


def own_files() -> AbstractContextManager[object]:
    """Make the executives that are built in this context use their own amf.conf, whatever the others use.

    Real nodes differ only if one cannot obtain the cluster's definitions. This fault tests AMF's mismatch
    rules far more often.
    """
    replaced = {Definitions.id: _SilentDefinitions, Reload.id: _UncheckedReload}
    return patch.object(
        registry, "SERVICES", tuple(replaced.get(service.id, service) for service in registry.SERVICES)
    )


def without_words(message: bytes, places: range) -> bytes:
    """Return a sync message. If it is a service list, clear the words at these places."""
    if EXEC_HEADER.unpack(message).id != SyncMessage.SERVICE_BUILD:
        return message
    build = SERVICE_BUILD.unpack(message)
    words = tuple(0 if place in places else word for place, word in enumerate(build.service_list))
    return SERVICE_BUILD.pack(build._replace(service_list=words))


class CorosyncExecutive(WatchedExecutive):
    """An executive whose service list lacks the aisexec mark, so that other nodes take it for corosync."""

    def multicast_sync(self, message: bytes) -> bool:
        return super().multicast_sync(without_words(message, range(LEVEL_AT, SYNC_SERVICES_MAX)))


class PreviousExecutive(WatchedExecutive):
    """An executive whose service list has the protocol level of the previous release.

    It runs today's code. All members, this one included, find that level in `Context.protocol_level`.
    Its store has no handlers for the messages that the previous release lacks.
    """

    def __init__(self, *arguments: Any, **options: Any) -> None:
        messages = KeyValue.messages

        def old_messages(service: KeyValue) -> Mapping[int, Message]:
            return {kind: one for kind, one in messages(service).items() if kind not in NEW_STORE_MESSAGES}

        with patch.object(KeyValue, "messages", old_messages):
            super().__init__(*arguments, **options)

    def multicast_sync(self, message: bytes) -> bool:
        if EXEC_HEADER.unpack(message).id == SyncMessage.SERVICE_BUILD:
            build = SERVICE_BUILD.unpack(message)
            words = (*build.service_list[:LEVEL_AT], OLDEST_LEVEL, *build.service_list[LEVEL_AT + 1 :])
            message = SERVICE_BUILD.pack(build._replace(service_list=words))
        return super().multicast_sync(message)
