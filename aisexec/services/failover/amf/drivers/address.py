"""The driver for virtual IP addresses."""

from __future__ import annotations

from collections.abc import Sequence

from aisexec.config.types.cluster import Component
from aisexec.services.base.programs import Addressed, Ended
from aisexec.services.failover.amf.drivers.dispatcher import Task
from aisexec.services.failover.amf.drivers.process import ProcessDriver


class AddressDriver(ProcessDriver):
    """Adds and removes a unit's virtual IP addresses, through the guard process."""

    def start_batch(self, batch: Sequence[Component]) -> Task:
        """Add all addresses at once, and then await their first checks in turn.

        No further check is awaited after a failure, because each could take its whole start timeout.
        """
        env = self._env
        for number, step in zip(env.waiter.expect_all(len(batch)), batch, strict=True):
            env.without_device.discard(step.name)
            env.exit_requests[step.name] = number
            env.host.programs.add_address(number, step.name, step.address, step.device, probes=step.probes)
        results = (yield).results
        problems = {}
        for step, result in zip(batch, results, strict=True):
            # An address can be lost again while the others are still being probed.
            problem = result.output if isinstance(result, Ended) else result.problem
            if isinstance(result, Addressed) and result.lacks_device:
                env.without_device.add(step.name)
            if problem or not env.awaits_check(step):
                problems[step.name] = problem
        for step in batch:
            if step.name not in problems and not any(problems.values()):
                problems[step.name] = yield from self._await_first_check(step, step.times.instantiate)
        return problems

    def stop_batch(self, batch: Sequence[Component]) -> Task:
        env = self._env
        for number, step in zip(env.waiter.expect_all(len(batch)), batch, strict=True):
            self._unwatch(step)
            env.host.programs.remove_address(number, step.name, step.address)
        results = (yield).results
        for result in results:
            env.host.dispatcher.cancel(result.number)
        return {step.name: result.problem for step, result in zip(batch, results, strict=True)}
