"""What people and programs outside cluster control do to the mounts and addresses of services."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from aisexec_guard.core.mounts import FileSystem
from aisexec_guard.core.resource import HELD
from aisexec_tools.sim.guard.driver import GuardDriver
from aisexec_tools.sim.guard.machine import Action
from aisexec_tools.sim.guard.mounts import Mount
from aisexec_tools.sim.guard.processes import Process

DISTURBANCES: Final = {
    "shell": "a shell has its directory on the file system",
    "cover": "another file system is mounted on top",
    "inside": "another file system is mounted inside",
    "copy": "a bind mount copies it",
    "idle": "it has a bind mount and another file system inside, which no process uses",
    "rbind": "a shared tree of the machine's own mounts is bound into it",
    "container": "another mount namespace has a copy, which a process uses",
    "pin": "the kernel itself uses it",
    "remount": "it is unmounted, and its source is mounted elsewhere",
    "replace": "it is unmounted, and another disk is mounted in its place",
}

NOTICE_TIME: Final = 0.001
"""The seconds between an unmount and the next mount."""


def disturb(driver: GuardDriver, mount: Mount, how: str) -> Callable[[], None]:
    """Begin one of DISTURBANCES, and return the function that ends it."""
    kernel, mounts = driver.kernel, driver.kernel.mounts
    shell, boot = Process(kernel, "bash"), kernel.boot
    undo: list[Action] = [shell.exit]

    def remove_later(other: Mount) -> None:
        undo.append(lambda: other.is_attached and mounts.unmount(other, is_lazy=True))

    def mount_other(source: str, directory: str, *, is_bind: bool = False) -> None:
        if shell.is_alive:
            other = mounts.mount(source, directory, is_bind=is_bind)
            mounts.use(other, shell)
            remove_later(other)

    match how:
        case "shell":
            mounts.use(mount, shell)
        case "cover" | "inside":
            mount_other("tmpfs", mount.directory + "/inner" * (how == "inside"))
        case "copy":
            mount_other(mount.directory, f"/export/{len(mounts.mounts)}", is_bind=True)
        case "idle":
            remove_later(mounts.mount(mount.directory, f"/export/{len(mounts.mounts)}", is_bind=True))
            remove_later(mounts.mount("tmpfs", f"{mount.directory}/idle"))
        case "rbind":
            for directory in ("/run", "/run/lock"):
                if not mounts.is_mounted(directory):
                    mounts.mount("tmpfs", directory)
            copy = mounts.rbind("/run", f"{mount.directory}/run")
            undo.append(lambda: mounts.make_private(copy))
            remove_later(copy)
        case "container":
            mounts.use(mounts.copy_into_namespace(mount, shell), shell)
        case "pin":
            mounts.pin(mount.system, is_pinned=True)
            undo.append(lambda: mounts.pin(mount.system, is_pinned=False))
        case "remount" | "replace":
            resource = driver.core and driver.core.context.find(mount.component, FileSystem)
            other = (mount.system.name, "/mnt") if how == "remount" else ("/dev/other", mount.directory)
            if resource and resource.state is HELD and mounts.unmount(mount):
                # No guard can tell a mount with the same identity from its own, unless it has seen the gap.
                kernel.later(NOTICE_TIME, lambda: mount_other(*other) if resource.is_lost else None)
        case _:
            raise ValueError(f"{how} is not one of {', '.join(DISTURBANCES)}")

    def end() -> None:
        while undo and kernel.boot == boot:
            undo.pop(0)()

    return end
