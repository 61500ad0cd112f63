"""A container engine with restart policies, and the program through which the daemon asks it."""

from __future__ import annotations

from typing import Final

from aisexec_guard.core.unit_members import STOPPED_STATES
from aisexec_tools.sim.guard.processes import Process
from aisexec_tools.sim.guard.systemd import Systemd

CONTAINER_SWEEPER: Final = "container-sweeper"
ENGINE: Final = "docker.service"

CALL_TIME: Final = 0.2


class Containers:
    """Knows only the containers that the engine has started by itself."""

    def __init__(self, systemd: Systemd) -> None:
        self._systemd = systemd
        self.running: dict[str, str] = {}
        """The name of each such container, by its systemd unit."""
        self.stopped: list[str] = []
        self.call_time = self.stop_time = CALL_TIME
        self.stop_error = ""

    def start_engine(self, running: dict[str, str]) -> None:
        """Start or restart the engine, which starts these containers."""
        self._systemd.stop(ENGINE, lambda status: self._systemd.start(ENGINE))
        self.running |= running

    def sweeper(self, process: Process) -> None:
        """The program aisexec.config.stray_containers."""
        verb, unit = process.argv[1:3]
        is_inactive = self._systemd.unit(unit).state in STOPPED_STATES
        name = self.running.get(unit, "") if is_inactive else ""

        def stop() -> None:
            if name:
                assert self._systemd.unit(unit).state in STOPPED_STATES, f"{unit} has adopted {name}"
                self.stopped.append(self.running.pop(unit))
            process.exit()

        if verb == "find":
            process.finish(self.call_time, 0, name)
        elif self.stop_error:
            process.finish(self.stop_time, 1, self.stop_error)
        else:
            process.after(self.stop_time, stop)
