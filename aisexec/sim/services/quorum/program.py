"""A program that follows quorum."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from aisexec.sim.programs.caller import Caller
from aisexec.sim.programs.program import Pending, pack
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import quorum
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER
from aisexec_ipc.layouts.quorum import QuorumEvent, QuorumRequest, Track


class QuorumProgram(Caller):
    """The result of ask is whether there is quorum.  It hears "quorum": that, the ring's number, members."""

    service: ClassVar[str] = quorum.SERVICE_NAME
    verbs: ClassVar[Mapping[str, str]] = {
        "track": "NODE PID: it hears of the present state and of changes",
        "ask": "NODE PID: whether there is quorum",
    }

    def want_track(self) -> None:
        """Hear now, and at each change."""
        layout = quorum.TRACKSTART_REQUEST
        request = pack(layout, QuorumRequest.TRACKSTART, layout.size, Track.CURRENT | Track.CHANGES)
        self.call("track", request)

    def want_ask(self) -> None:
        """Ask once."""
        self.call("ask", pack(REQUEST_HEADER, QuorumRequest.GETQUORATE, REQUEST_HEADER.size))

    def result(self, pending: Pending, error: int, answer: bytes) -> tuple[Any, ...]:
        """See the class."""
        if pending.what == "ask" and error == CsError.OK:
            return (bool(quorum.GETQUORATE_RESPONSE.unpack(answer).quorate),)
        return ()

    def event(self, event: bytes) -> None:
        """What quorum_dispatch would call back with."""
        if RESPONSE_HEADER.unpack(event).id == QuorumEvent.NOTIFICATION:
            head, members = quorum.unpack_notification(event)
            self.heard("quorum", bool(head.quorate), head.ring_seq, members)
