"""Builds the executive of a node that runs other software: corosync, or a release with fewer services."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Set
from contextlib import contextmanager, nullcontext
from typing import ClassVar, Final
from unittest.mock import patch

from aisexec.services import registry
from aisexec.services.base import Context, Message, Service
from aisexec.services.definitions.engine import Definitions
from aisexec.services.evs.engine import Evs
from aisexec.services.ledger.engine import Ledger
from aisexec.services.messages import EXEC_HEADER, SERVICE_BUILD, SyncMessage
from aisexec.sim.cluster.watched import WatchedExecutive

COROSYNC_SERVICES: Final = range(8)
"""The ids of corosync's services: cmap, cfg, cpg, quorum, pload, votequorum, mon and wd."""

AISEXEC_SERVICES: Final = frozenset(kind.id for kind in registry.SERVICES if kind.id not in COROSYNC_SERVICES)
"""The ids of the services that corosync lacks."""


class _AbsentEvs(Evs):
    """A stand-in for EVS, which an executive cannot be built without. No client or other node can see it."""

    socket: ClassVar[str | None] = None
    syncs: ClassVar[bool] = False

    def messages(self) -> Mapping[int, Message]:
        return {}


class _AbsentLedger(Ledger):
    """A stand-in for the ledger, so that AMF reports to the other nodes as it does in release 1.3.4."""

    @property
    def is_deciding(self) -> bool:
        return False


@contextmanager
def without_services(ids: Set[int]) -> Iterator[None]:
    """Leave the given services out of the executives that are built in this context.

    A service that others require is still created, but gets no events and is in no service list.
    """
    kinds = tuple(kind for kind in registry.SERVICES if kind is not Definitions or kind.id not in ids)
    if Ledger.id in ids:
        kinds = tuple(_AbsentLedger if kind is Ledger else kind for kind in kinds)

    def make_services(context_for: Callable[[str], Context]) -> dict[int, Service]:
        with patch.object(registry, "SERVICES", kinds):
            made = {n: one for n, one in registry.make_services(context_for).items() if n not in ids}
        if Evs.id in ids:
            made[Evs.id] = _AbsentEvs(context_for(Evs.subsystem))
        return made

    with patch("aisexec.node.executive.make_services", make_services) if ids else nullcontext():
        yield


class CorosyncExecutive(WatchedExecutive):
    """An executive whose service list lacks the aisexec mark, so that other nodes take it for corosync."""

    def multicast_sync(self, message: bytes) -> bool:
        if EXEC_HEADER.unpack(message).id == SyncMessage.SERVICE_BUILD:
            build = SERVICE_BUILD.unpack(message)
            listed = build.service_list[: build.service_list_entries]
            unused = (0,) * (len(build.service_list) - len(listed))
            message = SERVICE_BUILD.pack(build._replace(service_list=(*listed, *unused)))
        return super().multicast_sync(message)
