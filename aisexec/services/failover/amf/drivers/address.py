"""The driver for virtual IP addresses."""

from __future__ import annotations

from aisexec.config.types.cluster import Component
from aisexec.services.failover.amf.drivers.dispatcher import Steps
from aisexec.services.failover.amf.drivers.process import ProcessDriver


class AddressDriver(ProcessDriver):
    """Adds and removes a unit's virtual IP addresses, through the guard process."""

    def _launch(self, component: Component) -> Steps:
        number = self._env.waiter.expect()
        self._env.host.programs.add_address(
            number, component.name, component.address, component.device, probes=component.probes
        )
        return (yield from self._await_start(component, number))

    def stop(self, component: Component) -> Steps:
        self._unwatch(component)
        number = self._env.waiter.expect()
        self._env.host.programs.remove_address(number, component.name, component.address)
        problem = (yield).problem
        self._env.host.dispatcher.cancel(number)
        return problem
