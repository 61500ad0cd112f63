"""Builds the executives of simulated nodes: those that run corosync, and those that use their own files."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import AbstractContextManager, contextmanager
from typing import ClassVar, Final
from unittest.mock import patch

from aisexec.services import registry
from aisexec.services.base.messages import EXEC_HEADER, SERVICE_BUILD, SyncMessage
from aisexec.services.base.service import Context, Message, Service
from aisexec.services.configuration.definitions.engine import Definitions
from aisexec.services.configuration.reload import Reload
from aisexec.services.data.evs.engine import Evs
from aisexec_tools.sim.cluster.watched import WatchedExecutive

COROSYNC_SERVICES: Final = range(8)
"""The ids of corosync's services: cmap, cfg, cpg, quorum, pload, votequorum, mon and wd."""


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
        made = {n: one for n, one in registry.make_services(context_for).items() if n in COROSYNC_SERVICES}
        return made | {Evs.id: _AbsentEvs(context_for(Evs.subsystem))}

    with patch("aisexec.node.executive.make_services", make_services):
        yield


class _SilentDefinitions(Definitions):
    """Is in the service list, so that no member is refused, but neither exchanges definitions nor votes."""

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
    return patch.object(registry, "SERVICES", tuple(replaced.get(one.id, one) for one in registry.SERVICES))


class CorosyncExecutive(WatchedExecutive):
    """An executive whose service list lacks the aisexec mark, so that other nodes take it for corosync."""

    def multicast_sync(self, message: bytes) -> bool:
        if EXEC_HEADER.unpack(message).id == SyncMessage.SERVICE_BUILD:
            build = SERVICE_BUILD.unpack(message)
            listed = build.service_list[: build.service_list_entries]
            unused = (0,) * (len(build.service_list) - len(listed))
            message = SERVICE_BUILD.pack(build._replace(service_list=(*listed, *unused)))
        return super().multicast_sync(message)
