"""Starts the guard only if amf.conf exists. Most nodes have none and need neither its process nor code."""

from __future__ import annotations

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from aisexec.host.guard_files import record_of
from aisexec.services.base.programs import Command, NoPrograms, ProgramEvent, Programs
from aisexec.totem.types import LOG_ERR
from aisexec_guard.protocol import SOCKET_SUFFIX

if TYPE_CHECKING:
    from aisexec.host.programs import GuardedPrograms, Log
    from aisexec.host.watchers import Loop


class LazyPrograms:
    """An implementation of `Programs` that ignores all requests until begin() has started the guard."""

    def __init__(
        self, state_dir: str, log: Log, token_timeout: Callable[[], float], *, detaches: bool
    ) -> None:
        self._detaches = detaches
        self._state_dir = state_dir
        self._log = log
        self._token_timeout = token_timeout
        self._guard: GuardedPrograms | None = None
        self._connection: tuple[Loop, Callable[[ProgramEvent], object]] | None = None

    @property
    def left_behind(self) -> bool:
        """True if a guard may still be running what a previous executive started."""
        return record_of(self._state_dir).with_suffix(SOCKET_SUFFIX).exists()

    def begin(self) -> None:
        """Start the guard unless it is already running."""
        if self._guard is None:
            from aisexec.host.programs import GuardedPrograms

            try:
                self._guard = GuardedPrograms(self._state_dir, self._log, detaches=self._detaches)
            except OSError as error:
                self._log(LOG_ERR, f"Cannot start the guard; the services in amf.conf will not run: {error}")
                return
            self._guard.token_timeout = self._token_timeout
            if self._connection is not None:
                self._guard.connect(*self._connection)

    def connect(self, loop: Loop, deliver: Callable[[ProgramEvent], object]) -> None:
        """Pass the guard's events to `deliver` from now on."""
        self._connection = loop, deliver
        if self._guard is not None:
            self._guard.connect(loop, deliver)

    def run(self, number: int, component: str, command: Command, timeout: float) -> None:
        """Run a command. A cluster without services needs the guard for the first time when it fences."""
        self.begin()
        if self._guard is not None:
            self._guard.run(number, component, command, timeout)

    @property
    def handed_over(self) -> str:
        """What the previous daemon has left with the guard."""
        return "" if self._guard is None else self._guard.handed_over

    @property
    def unstopped(self) -> list[str]:
        """The components that the guard cannot stop. `__getattr__` can forward only methods."""
        return [] if self._guard is None else self._guard.unstopped

    def close(self) -> None:
        """Shut the guard down, if it was started."""
        if self._guard is not None:
            self._guard.close()

    def __getattr__(self, name: str) -> Any:
        """Return a Programs method that finds the guard on each call, as it may be bound before begin()."""

        def call(*arguments: Any, **more: Any) -> Any:
            programs: Programs = self._guard or NoPrograms()
            return getattr(programs, name)(*arguments, **more)

        return call
