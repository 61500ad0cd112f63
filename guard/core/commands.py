"""What an OCF agent or a stop command controls. It is released when its stop has succeeded."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import ClassVar

from aisexec_guard.core.effects import KeepAtShutdown
from aisexec_guard.core.host_needs import needs_of_command
from aisexec_guard.core.processes import describe_failure, run_tool
from aisexec_guard.core.resource import (
    ABSENT,
    HELD,
    RELEASING,
    STUCK,
    Acquire,
    Context,
    Finished,
    Release,
    Resource,
    Table,
    Upgraded,
    ignore,
)
from aisexec_guard.protocol import DECLARED_TIMEOUT, Run


@dataclass(slots=True, eq=False)
class StopCommand(Resource):
    argv: list[str] = field(default_factory=list)
    env: dict[str, str] = field(default_factory=dict)
    is_last: bool = False
    """True if the command follows the service's other stops, where the executive has sent no StopPlan."""

    @property
    def declared_timeout(self) -> float:
        """The seconds that the command may take, or 0 if it declares none.

        An agent plans with the time that it is told: VirtualDomain destroys a guest just before it is over.
        """
        declared = self.env.get(DECLARED_TIMEOUT, "")
        return int(declared) / 1000 if declared.isascii() and declared.isdecimal() else 0.0

    def _record(self, context: Context, event: Acquire) -> None:
        request = event.request
        is_last = self.is_last or (isinstance(request, Run) and request.last)
        wanted = request.ending, request.env, is_last
        if wanted != (self.argv, self.env, self.is_last):
            self.argv, self.env, self.is_last = wanted
            context.is_dirty = True
        self.state = HELD
        self._keep_needs(context)

    def _keep_needs(self, context: Context, event: object = None) -> None:
        if needs := needs_of_command(self.env):
            context.emit(KeepAtShutdown(self.component, needs))

    def _release(self, context: Context, event: Release) -> None:
        # The executive does not know the timeout of a component that amf.conf has lost or changed.
        timeout = max(self.declared_timeout, event.timeout)
        if event.is_urgent and self.declared_timeout:  # the other nodes wait for exactly this time
            timeout = self.declared_timeout
        self.state = RELEASING
        run_tool(context, self, self.argv, self.env, timeout)
        self._keep_needs(context)  # a crashed guard may have recorded the command

    def _on_finished(self, context: Context, event: Finished) -> None:
        if event.status:
            self.fail(context, describe_failure(self.argv, event), timed_out=event.timed_out)
        else:
            self.state = ABSENT
            context.is_dirty = True

    TABLE: ClassVar[Table] = {
        ABSENT: {Acquire: _record},
        HELD: {Acquire: _record, Release: _release, Upgraded: _keep_needs},
        RELEASING: {Finished: _on_finished, Release: ignore},  # a stop that has begun keeps its time
        STUCK: {Acquire: _record, Release: _release},
    }
