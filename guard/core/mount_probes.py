"""Tells the executive in advance which mount would make the stop of a disk fail, or be lost in it."""

from __future__ import annotations

from aisexec_guard.core.mount_clearing import propagation_problem
from aisexec_guard.core.mount_tree import MountTree
from aisexec_guard.core.mounts import FileSystem
from aisexec_guard.core.resource import HELD, Context
from aisexec_guard.protocol import TEXT_MAX, UNRESTORED_BIND, MountsProbed, ProbeMounts


def probe_mounts(context: Context, request: ProbeMounts) -> None:
    """Answer from the latest mount table, without touching a file system."""
    disk = context.find(request.component, FileSystem)
    obstacle = bind = ""
    if disk is not None and disk.state is HELD and disk.is_disk and disk.is_own and disk.mount_id >= 0:
        obstacle, bind = _obstacle_or_bind(context, disk, request.earlier)
    context.send(MountsProbed(request.number, bind or obstacle[:TEXT_MAX], is_unrestored_bind=bool(bind)))


def _obstacle_or_bind(context: Context, disk: FileSystem, earlier: list[str]) -> tuple[str, str]:
    """Describe a mount that the stop would leave, or else a bind mount that it would lose."""
    table = context.mount_table
    if not disk.has_other_mounts(table):
        return "", ""
    if any(sibling.component not in earlier for sibling in disk.siblings(context, disk.device)):
        return "", ""  # the last step releases the disk
    tree = MountTree(table)
    steps = [step for name in earlier if (step := context.find(name, FileSystem)) is not None]
    leaving = {entry: step for step in steps for entry in table if step.holds(entry)}
    for entry in sorted(leaving, key=lambda mount: -len(list(tree.ancestors(mount)))):
        if entry not in tree or not tree.is_on_disk(entry, disk.device):
            continue
        # An agent and systemd ignore the propagation, and the step of another disk has its own probe.
        tests_propagation = type(leaving[entry]) is FileSystem and entry.device == disk.device
        for mount in filter(tree.__contains__, reversed([entry, *tree.descendants(entry)])):
            is_tested = tests_propagation and mount != entry
            if is_tested and (problem := propagation_problem(tree, mount, disk.device)):
                return problem, ""
            tree.unmount(mount)
    if obstacle := disk.clearing(context, list(tree.mounts.values())).obstacle():
        return obstacle, ""
    return "", _unrestored_bind(tree, disk)


def _unrestored_bind(tree: MountTree, disk: FileSystem) -> str:
    """Describe a bind mount whose removal would uncover a directory of the node's own, or return "".

    The mounts inside the disk are left out, because a container runtime makes such mounts all the time.
    """
    for bind in disk.hand_made_binds(list(tree.mounts.values())):
        if all(above.device != disk.device for above in tree.ancestors(bind)):
            return bind.directory[: TEXT_MAX - len(UNRESTORED_BIND)] + UNRESTORED_BIND
    return ""
