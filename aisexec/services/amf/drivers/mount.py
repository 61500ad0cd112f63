"""The driver for file systems."""

from __future__ import annotations

from aisexec.services.amf.drivers.dispatcher import Steps
from aisexec.services.amf.drivers.process import ProcessDriver
from aisexec.services.amf.model import Component
from aisexec.services.programs import Mount


class MountDriver(ProcessDriver):
    """Mounts and unmounts a unit's file systems, through the guard process."""

    def _launch(self, component: Component) -> Steps:
        mount, timeout = Mount(*component.mount), component.times.instantiate
        self._env.host.programs.mount(self._env.waiter.expect(), component.name, mount, timeout)
        return (yield).problem

    def stop(self, component: Component) -> Steps:
        self._unwatch(component)
        directory, timeout = Mount(*component.mount).directory, component.times.terminate
        self._env.host.programs.unmount(self._env.waiter.expect(), component.name, directory, timeout)
        return (yield).problem
