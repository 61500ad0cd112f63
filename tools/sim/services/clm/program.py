"""A simulated client of the cluster membership service."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import clm
from aisexec_ipc.layouts.clm import ClmEvent, ClmNotification, ClmRequest
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER
from aisexec_ipc.layouts.quorum import Track
from aisexec_tools.sim.programs.caller import Caller
from aisexec_tools.sim.programs.program import Pending, pack

MODES = {"current": Track.CURRENT, "changes": Track.CHANGES, "only": Track.CHANGES_ONLY}
"""The tracking flags for each mode name that a plan can use."""


class ClmProgram(Caller):
    """A simulated client that tracks the cluster membership.

    A `track` call records its mode. A `get` call records the node id, and its result is the node's
    description. A "view" event has the view number, the member count and an (id, description, change) for
    each node.
    """

    service: ClassVar[str] = clm.SERVICE_NAME
    verbs: ClassVar[Mapping[str, str]] = {
        "track": "NODE PID MODE: current, changes or only (what changes)",
        "stop": "NODE PID: stop tracking changes",
        "get": "NODE PID MEMBER: query a node's description",
    }

    def want_track(self, mode: str) -> None:
        """Request the current members, all members at each change, or only the members that change."""
        layout = clm.CLM_TRACK_REQUEST
        self.call("track", pack(layout, ClmRequest.TRACK, layout.size, MODES[mode], 0), mode)

    def want_stop(self) -> None:
        """Stop tracking membership changes."""
        self.call("stop", pack(REQUEST_HEADER, ClmRequest.TRACK_STOP, REQUEST_HEADER.size))

    def want_get(self, nodeid: str) -> None:
        """Query the description of a node."""
        layout = clm.CLM_NODE_GET_REQUEST
        self.call("get", pack(layout, ClmRequest.NODE_GET, layout.size, int(nodeid)), int(nodeid))

    def result(self, pending: Pending, error: int, answer: bytes) -> tuple[Any, ...]:
        """Return the node description for a successful `get`, and () for any other call."""
        if pending.what == "get" and error == CsError.OK:
            return (clm.CLM_NODE_GET_RESPONSE.unpack(answer).node,)
        return ()

    def event(self, event: bytes) -> None:
        """Record a track notification as a "view" event."""
        if RESPONSE_HEADER.unpack(event).id == ClmEvent.TRACK:
            head = clm.CLM_TRACK_EVENT.unpack(event)
            found = clm.unpack_notifications(event, clm.CLM_TRACK_EVENT.size, head.notification_count)
            self.record_event("view", head.view_number, head.member_count, *map(_told, found))


def _told(notification: ClmNotification) -> tuple[int, clm.ClmNode, int]:
    return notification.node.nodeid, notification.node, notification.change
