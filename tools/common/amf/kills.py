"""Finds the stops that have needed a kill while a command was waiting."""

from __future__ import annotations

from aisexec_ipc.status.events import KILLED
from aisexec_tools.common.amf.history import printable
from libais.amf_admin import Event, Handle
from libais.errors import CsException


class Kills:
    """Compares the history with that from before a command. A history that cannot be read fails nothing."""

    def __init__(self, amf: Handle) -> None:
        self._amf = amf
        self._known = self._read()

    def warnings(self) -> list[str]:
        """Return a warning for each step that has been killed since."""
        if self._known is None:
            return []
        new = (kill for kill in self._read() or () if kill not in self._known)
        latest = {(kill.service, kill.node, kill.step): kill for kill in new}  # a failed stop is repeated
        texts = (f"{one.service} on {one.node} may have lost data: {one.text}" for one in latest.values())
        return list(map(printable, texts))

    def _read(self) -> list[Event] | None:
        try:
            events = self._amf.full_history()
        except CsException:
            return None
        return [event for event in events if event.action == "stop" and event.exit_status == KILLED]
