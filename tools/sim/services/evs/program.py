"""A simulated client of the extended virtual synchrony service."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from aisexec.services.data.evs.messages import EVS_MCAST
from aisexec.totem.types import RingId
from aisexec_ipc.layouts import evs
from aisexec_ipc.layouts.evs import EvsEvent, EvsGuarantee, EvsRequest
from aisexec_ipc.layouts.headers import REQUEST_HEADER, RESPONSE_HEADER
from aisexec_tools.sim.programs.caller import Caller
from aisexec_tools.sim.programs.program import Pending, pack


class EvsProgram(Caller):
    """A simulated EVS client.

    `join` and `leave` calls record their groups; `send` and `tell` record the guarantee, the message and any
    groups. Events are "configuration" (transitional, ring, members, left, joined) and "message" (sender,
    message).
    """

    service: ClassVar[str] = evs.SERVICE_NAME
    verbs: ClassVar[Mapping[str, str]] = {
        "join": "NODE PID GROUPS: a,b",
        "leave": "NODE PID GROUPS",
        "send": "NODE PID GUARANTEE COUNT SIZE: multicast to all joined groups",
        "tell": "NODE PID GROUPS GUARANTEE COUNT SIZE: multicast to the given groups",
        "members": "NODE PID: query the configuration",
    }
    unanswered: ClassVar[frozenset[str]] = frozenset(("send", "tell"))

    @staticmethod
    def multicast_of(head: bytes, request: bytes) -> tuple[bytes, bool]:
        """Return the multicast that a header and a client request combine into, and whether it is safe."""
        fields = evs.EVS_MCAST_JOINED_REQUEST.unpack(request)
        body = request[evs.EVS_MCAST_JOINED_REQUEST.size :]
        mcast = EVS_MCAST.unpack(head)
        groups = head[EVS_MCAST.size :]
        header = mcast.header._replace(size=len(head) + len(body))
        whole = EVS_MCAST.pack(mcast._replace(header=header)) + groups + body
        return whole, fields.guarantee == EvsGuarantee.SAFE

    def want_join(self, groups: str) -> None:
        """Join the comma-separated groups."""
        self._groups("join", EvsRequest.JOIN, groups)

    def want_leave(self, groups: str) -> None:
        """Leave the comma-separated groups."""
        self._groups("leave", EvsRequest.LEAVE, groups)

    def _groups(self, what: str, request: EvsRequest, groups: str) -> None:
        names = groups.split(",")
        keys = b"".join(map(_key, names))
        layout = evs.EVS_GROUPS_REQUEST
        self.call(what, pack(layout, request, layout.size + len(keys), len(names)) + keys, *names)

    def want_send(self, guarantee: str, count: str, size: str) -> None:
        """Multicast `count` messages to all joined groups."""
        layout, wanted = evs.EVS_MCAST_JOINED_REQUEST, EvsGuarantee[guarantee.upper()]
        for _ in range(int(count)):
            body = self.recorder.new_message(int(size))
            whole = layout.size + len(body)
            head = pack(layout, EvsRequest.MCAST_JOINED, whole, 0, wanted, len(body))
            self.call("send", head + body, guarantee, self.recorder.intern(body), answered=False)

    def want_tell(self, groups: str, guarantee: str, count: str, size: str) -> None:
        """Multicast `count` messages to the given groups, joined or not."""
        layout, wanted = evs.EVS_MCAST_GROUPS_REQUEST, EvsGuarantee[guarantee.upper()]
        names = groups.split(",")
        keys = b"".join(map(_key, names))
        for _ in range(int(count)):
            body = self.recorder.new_message(int(size))
            whole = layout.size + len(keys) + len(body)
            head = pack(layout, EvsRequest.MCAST_GROUPS, whole, wanted, len(names), len(body))
            self.call(
                "tell", head + keys + body, guarantee, self.recorder.intern(body), *names, answered=False
            )

    def want_members(self) -> None:
        """Query the current configuration."""
        self.call("members", pack(REQUEST_HEADER, EvsRequest.MEMBERSHIP_GET, REQUEST_HEADER.size))

    def result(self, pending: Pending, error: int, answer: bytes) -> tuple[Any, ...]:
        """Return the local node id and the members for a `members` call, and () for any other."""
        return evs.unpack_membership(answer) if pending.what == "members" else ()

    def event(self, event: bytes) -> None:
        """Record a configuration change or a delivered message."""
        if RESPONSE_HEADER.unpack(event).id == EvsEvent.CONFCHG:
            change = evs.unpack_confchg(event)
            self.record_event(
                "configuration",
                change.transitional,
                RingId(change.ring_nodeid, change.ring_seq),
                change.members,
                change.left,
                change.joined,
            )
        else:
            sender = evs.EVS_DELIVER_EVENT.unpack(event).nodeid
            self.record_event("message", sender, self.recorder.intern(event[evs.EVS_DELIVER_EVENT.size :]))


def _key(group: str) -> bytes:
    return group.encode().ljust(evs.GROUP_SIZE, b"\0")
