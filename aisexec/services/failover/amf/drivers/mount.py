"""The driver for file systems."""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import Check, Component
from aisexec.services.base.programs import Command, Mount
from aisexec.services.failover.amf.drivers.dispatcher import Steps
from aisexec.services.failover.amf.drivers.process import ProcessDriver

CLUSTER_FILE_SYSTEMS: Final = ("gfs2", "ocfs2")
"""The file system types on which even stat(2) of the mount point blocks until a lost node has been fenced."""


class MountDriver(ProcessDriver):
    """Mounts and unmounts a unit's file systems, through the guard process."""

    def _launch(self, component: Component) -> Steps:
        mount, timeout = Mount(*component.mount), component.times.instantiate
        self._env.host.programs.mount(self._env.waiter.expect(), component.name, mount, timeout)
        return (yield).problem

    def check_command(self, component: Component, check: Check) -> Command:
        mount = Mount(*component.mount)
        if mount.type in CLUSTER_FILE_SYSTEMS and check.argv == ("mountpoint", "-q", mount.directory):
            check = check._replace(argv=("findmnt", "--types", mount.type, "--source", mount.device))
        return super().check_command(component, check)

    def stop(self, component: Component) -> Steps:
        self._unwatch(component)
        directory, timeout = Mount(*component.mount).directory, component.times.terminate
        self._env.host.programs.unmount(self._env.waiter.expect(), component.name, directory, timeout)
        return (yield).problem
