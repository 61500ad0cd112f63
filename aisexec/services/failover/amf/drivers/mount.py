"""The driver for file systems."""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import Check, Component, mounted_check
from aisexec.services.base.programs import Command, Mount
from aisexec.services.failover.amf.drivers.dispatcher import Task
from aisexec.services.failover.amf.drivers.process import ProcessDriver

CLUSTER_FILE_SYSTEMS: Final = ("gfs2", "ocfs2")
"""The file system types on which even stat(2) of the mount point blocks until a lost node has been fenced."""


class MountDriver(ProcessDriver):
    """Mounts and unmounts a unit's file systems, through the guard process."""

    def _launch(self, component: Component) -> Task:
        mount = Mount(*component.mount)
        timeout = component.times.instantiate
        number = self._env.waiter.expect()
        self._env.host.programs.mount(number, component.name, mount, timeout)
        return (yield from self._await_start(component, number))

    def check_repaired(self, component: Component) -> Task:
        """Check the file system. If the guard has lost it, have the guard take it back or refuse it."""
        problem = yield from super().check_repaired(component)
        if problem or component.name in self._env.exit_requests:
            return problem
        return (yield from self._launch(component))

    def _check_built_in(self, component: Component) -> Task:
        check = mounted_check(Mount(*component.mount).directory)
        command = self.check_command(component, check)._replace(user=self._command(component, ()).user)
        result = yield from self._env.run(component, command, check.duration)
        return "it is not mounted" if result.status or result.timed_out else ""

    def check_command(self, component: Component, check: Check) -> Command:
        mount = Mount(*component.mount)
        if mount.type in CLUSTER_FILE_SYSTEMS and check.argv == mounted_check(mount.directory).argv:
            check = check._replace(argv=("findmnt", "--types", mount.type, "--source", mount.device))
        return super().check_command(component, check)

    def stop(self, component: Component) -> Task:
        self._unwatch(component)
        directory = Mount(*component.mount).directory
        timeout = component.times.terminate
        number = self._env.waiter.expect()
        self._env.host.programs.unmount(number, component.name, directory, timeout)
        _, problem, timed_out = yield
        self._env.host.dispatcher.cancel(number)
        return self._env.explain_timeout(problem, "the stop", timeout, "stop", timed_out=timed_out)
