"""A program that follows the cluster's membership."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from aisexec.sim.programs.caller import Caller
from aisexec.sim.programs.program import Pending, pack
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import clm
from aisexec_ipc.layouts.clm import ClmEvent, ClmNotification, ClmRequest
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER
from aisexec_ipc.layouts.quorum import Track

MODES = {"current": Track.CURRENT, "changes": Track.CHANGES, "only": Track.CHANGES_ONLY}
"""Words of a plan."""


class ClmProgram(Caller):
    """Calls are about: track: the mode; get: the node's id, with what is known of it for a result.

    It hears "view": number, members, and for each node in it its id, its description and what happened.
    """

    service: ClassVar[str] = clm.SERVICE_NAME
    verbs: ClassVar[Mapping[str, str]] = {
        "track": "NODE PID MODE: current, changes or only (what changes)",
        "stop": "NODE PID: it hears of changes no more",
        "get": "NODE PID MEMBER: it asks for a node",
    }

    def want_track(self, mode: str) -> None:
        """Hear of the present members, of all members at each change, or only of those that change."""
        layout = clm.CLM_TRACK_REQUEST
        self.call("track", pack(layout, ClmRequest.TRACK, layout.size, MODES[mode], 0), mode)

    def want_stop(self) -> None:
        """Hear no more."""
        self.call("stop", pack(REQUEST_HEADER, ClmRequest.TRACK_STOP, REQUEST_HEADER.size))

    def want_get(self, nodeid: str) -> None:
        """Ask for a node."""
        layout = clm.CLM_NODE_GET_REQUEST
        self.call("get", pack(layout, ClmRequest.NODE_GET, layout.size, int(nodeid)), int(nodeid))

    def result(self, pending: Pending, error: int, answer: bytes) -> tuple[Any, ...]:
        """See the class."""
        if pending.what == "get" and error == CsError.OK:
            return (clm.CLM_NODE_GET_RESPONSE.unpack(answer).node,)
        return ()

    def event(self, event: bytes) -> None:
        """What saClmDispatch would call back with."""
        if RESPONSE_HEADER.unpack(event).id == ClmEvent.TRACK:
            head = clm.CLM_TRACK_EVENT.unpack(event)
            found = clm.unpack_notifications(event, clm.CLM_TRACK_EVENT.size, head.notification_count)
            self.heard("view", head.view_number, head.member_count, *map(_told, found))


def _told(notification: ClmNotification) -> tuple[int, clm.ClmNode, int]:
    return notification.node.nodeid, notification.node, notification.change
