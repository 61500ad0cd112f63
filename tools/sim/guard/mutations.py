"""Planted faults in the guard's core, at least one for each of its rules."""

from __future__ import annotations

from aisexec_guard.core.commands import StopCommand
from aisexec_guard.core.events import MountReleased, MountsChanged
from aisexec_guard.core.guard import Guard
from aisexec_guard.core.mount_table import find
from aisexec_guard.core.mount_tree import MountTree
from aisexec_guard.core.mounts import FileSystem
from aisexec_guard.core.processes import Processes
from aisexec_guard.core.resource import ACQUIRING, RELEASING, Context, Resource, State, Timeout
from aisexec_guard.core.stops import Stops
from aisexec_guard.protocol import Lease
from aisexec_tools.sim.guard.rules import ALONE, EXPIRE, IDENTITY, OBSERVE, TABLES
from aisexec_tools.sim.plans.mutation import Mutations, Patches

MUTATIONS = Mutations("amf")
mutation = MUTATIONS.add


def _with_entry(kind: type[Resource], state: State, event: type, handler: object) -> Patches:
    """Replace an entry of a table. None removes it."""
    return [(kind, "TABLE", {**kind.TABLE, state: {**kind.TABLE[state], event: handler}})]


@mutation(
    "guard-keeps-mount-id", "the guard takes a new mount with the id of its lost one for its own", IDENTITY
)
def _keeps_mount_id() -> Patches:
    return [(FileSystem, "_find", lambda self, context, table: find(table, self.identity))]


@mutation("guard-ignores-propagation", "the guard unmounts a shared rbind inside its disk", IDENTITY)
def _ignores_propagation() -> Patches:
    return [(MountTree, "propagation", lambda self, entry: [])]


@mutation("guard-trusts-sigkill", "processes count as gone some time after SIGKILL", OBSERVE)
def _trusts_sigkill() -> Patches:
    return _with_entry(Processes, RELEASING, Timeout, Processes._on_emptied)


@mutation("guard-trusts-umount", "a disk counts as released once it is unmounted", OBSERVE)
def _trusts_umount() -> Patches:
    def on_released(self: FileSystem, context: Context, event: MountReleased) -> None:
        self._on_released(context, event._replace(is_busy=False))

    return _with_entry(FileSystem, RELEASING, MountReleased, on_released)


@mutation("guard-expires-late", "the guard acts 0.8 s after its lease has expired", EXPIRE)
def _expires_late() -> Patches:
    on_lease = Guard._on_lease
    return [
        (Guard, "_on_lease", lambda self, request: on_lease(self, Lease(request.until + 0.8, request[1])))
    ]


@mutation("guard-slow-neighbour", "an unmount waits for the stop commands of all services", ALONE)
def _slow_neighbour() -> Patches:
    has_turn = Stops._has_turn

    def waits_for_all(self: Stops, component: str) -> bool:
        commands = (one for one in self._context.resources.values() if isinstance(one, StopCommand))
        is_behind = any(self.plan(one.component).service != self.plan(component).service for one in commands)
        return has_turn(self, component) and not (is_behind and self._context.find(component, FileSystem))

    return [(Stops, "_has_turn", waits_for_all)]


@mutation("guard-no-order", "the guard stops all steps of a service at the same time", ALONE)
def _no_order() -> Patches:
    return [(Stops, "_has_turn", lambda self, component: True)]


@mutation("guard-gap-in-table", "a mount does not expect the mount table to change while it starts", TABLES)
def _gap_in_table() -> Patches:
    return _with_entry(FileSystem, ACQUIRING, MountsChanged, None)
