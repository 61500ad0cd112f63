"""The guard, from when there is an amf.conf: most nodes have none, and need neither process nor code."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from aisexec.host.guard_files import record_of
from aisexec.services.programs import NoPrograms, ProgramEvent, Programs
from aisexec.totem.types import LOG_ERR
from aisexec_guard.protocol import SOCKET_SUFFIX

if TYPE_CHECKING:
    from aisexec.host.programs import GuardedPrograms, Log, Loop


class LatePrograms:
    """aisexec.services.programs.Programs: nothing comes of what is asked for before begin()."""

    def __init__(self, state_dir: str, log: Log) -> None:
        """See GuardedPrograms."""
        self._state_dir = state_dir
        self._log = log
        self._guard: GuardedPrograms | None = None
        self._connection: tuple[Loop, Callable[[ProgramEvent], object]] | None = None

    @property
    def left_behind(self) -> bool:
        """A guard may still have what an executive before this one has started."""
        return record_of(self._state_dir).with_suffix(SOCKET_SUFFIX).exists()

    def begin(self) -> None:
        """Start the guard, unless it runs."""
        if self._guard is None:
            from aisexec.host.programs import GuardedPrograms

            try:
                self._guard = GuardedPrograms(self._state_dir, self._log)
            except OSError as error:
                self._log(LOG_ERR, f"No guard can be started, so no services of amf.conf: {error}")
                return
            if self._connection is not None:
                self._guard.connect(*self._connection)

    def connect(self, loop: Loop, deliver: Callable[[ProgramEvent], object]) -> None:
        """From now on services can be told."""
        self._connection = loop, deliver
        if self._guard is not None:
            self._guard.connect(loop, deliver)

    def close(self) -> None:
        """At the end."""
        if self._guard is not None:
            self._guard.close()

    def __getattr__(self, name: str) -> Any:
        """A method of Programs, which may be asked for long before it is called."""

        def call(*arguments: Any, **more: Any) -> None:
            programs: Programs = self._guard or NoPrograms()
            getattr(programs, name)(*arguments, **more)

        return call
