"""A simulated client of the quorum service."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import quorum
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER
from aisexec_ipc.layouts.quorum import QuorumEvent, QuorumRequest, Track
from aisexec_tools.sim.programs.caller import Caller
from aisexec_tools.sim.programs.program import Pending, pack


class QuorumProgram(Caller):
    """A simulated client that tracks quorum. A "quorum" event is (quorate, ring sequence, members)."""

    service: ClassVar[str] = quorum.SERVICE_NAME
    verbs: ClassVar[Mapping[str, str]] = {
        "track": "NODE PID: track the current quorum state and its changes",
        "ask": "NODE PID: query whether the node is quorate",
    }

    def want_track(self) -> None:
        """Request the current quorum state and a notification of each change."""
        layout = quorum.TRACKSTART_REQUEST
        request = pack(layout, QuorumRequest.TRACKSTART, layout.size, Track.CURRENT | Track.CHANGES)
        self.call("track", request)

    def want_ask(self) -> None:
        """Query whether the node is quorate."""
        self.call("ask", pack(REQUEST_HEADER, QuorumRequest.GETQUORATE, REQUEST_HEADER.size))

    def result(self, pending: Pending, error: int, answer: bytes) -> tuple[Any, ...]:
        """Return (quorate,) for a successful `ask`, and () for any other call."""
        if pending.what == "ask" and error == CsError.OK:
            return (bool(quorum.GETQUORATE_RESPONSE.unpack(answer).quorate),)
        return ()

    def event(self, event: bytes) -> None:
        """Record a quorum notification."""
        if RESPONSE_HEADER.unpack(event).id == QuorumEvent.NOTIFICATION:
            head, members = quorum.unpack_notification(event)
            self.record_event("quorum", bool(head.quorate), head.ring_seq, members)
