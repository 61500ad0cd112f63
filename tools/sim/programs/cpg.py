"""A simulated CPG client."""

from __future__ import annotations

import random
from typing import ClassVar, NamedTuple

from aisexec.services.base.messages import CPG_MCAST
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import cpg
from aisexec_ipc.layouts.cpg import CpgEvent, CpgRequest, Guarantee, PartialType
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from aisexec_tools.sim.cluster.history import (
    Incarnation,
    ProgramDelivered,
    ProgramEnded,
    ProgramJoined,
    ProgramSent,
    ProgramView,
    Refused,
)
from aisexec_tools.sim.programs.program import Pending, Program, Recorder, pack


class Multicast(NamedTuple):
    """The group and message to which a request belongs."""

    group: bytes
    message: bytes = b""
    """The complete message, even if the request carries only a fragment."""


def join_request(group: bytes, pid: int) -> bytes:
    return pack(cpg.JOIN_REQUEST, CpgRequest.JOIN, cpg.JOIN_REQUEST.size, len(group), group, pid, 0)


def leave_request(group: bytes, pid: int) -> bytes:
    return pack(cpg.LEAVE_REQUEST, CpgRequest.LEAVE, cpg.LEAVE_REQUEST.size, len(group), group, pid)


def mcast_request(message: bytes) -> bytes:
    size = cpg.MCAST_REQUEST.size + len(message)
    return pack(cpg.MCAST_REQUEST, CpgRequest.MCAST, size, 0, Guarantee.AGREED, len(message)) + message


def piece_request(place: int, piece: bytes, total: int) -> bytes:
    """Return the request for one fragment of a message that is too large for a single request."""
    layout, agreed = cpg.PARTIAL_MCAST_REQUEST, Guarantee.AGREED
    size = layout.size + len(piece)
    return pack(layout, CpgRequest.PARTIAL_MCAST, size, 0, agreed, total, len(piece), place) + piece


class CpgProgram(Program):
    """A CPG client. Its requests are "join", "quit", "send", "piece" and "last piece"."""

    service: ClassVar[str] = cpg.SERVICE_NAME

    def __init__(self, recorder: Recorder, incarnation: Incarnation, client: int, pid: int) -> None:
        super().__init__(recorder, incarnation, client, pid)
        self.group = b""
        """The client's current group, according to the responses received."""
        self._wanted = b""
        """The client's group once all queued requests have completed."""
        self._pieces: dict[tuple[int, int], list[bytes]] = {}

    @staticmethod
    def multicast_of(head: bytes, request: bytes) -> tuple[bytes, bool]:
        fields = cpg.MCAST_REQUEST.unpack(request)
        body = request[cpg.MCAST_REQUEST.size :]
        mcast = CPG_MCAST.unpack(head)
        header = mcast.header._replace(size=CPG_MCAST.size + len(body))
        message = CPG_MCAST.pack(mcast._replace(header=header, msglen=len(body))) + body
        return message, fields.guarantee == Guarantee.SAFE

    # Plan verbs.

    def want_join(self, group: str) -> None:
        """Join a group, unless the client is already in one or is joining one."""
        if not self._wanted:
            self._wanted = group.encode()
            self._do("join", join_request(self._wanted, self.pid))

    def want_quit(self) -> None:
        if self._wanted:
            self._do("quit", leave_request(self._wanted, self.pid))
            self._wanted = b""

    def want_send(self, count: str, size: str) -> None:
        """Multicast `count` messages of `size` bytes."""
        for _ in range(int(count) if self._wanted else 0):
            message = self.recorder.new_message(int(size))
            self._do("send", mcast_request(message), message, answered=False)

    def want_flood(self, count: str, size: str) -> None:
        """Multicast from a second thread, which keeps sending while callbacks lag."""
        self.has_thread = True
        self.want_send(count, size)

    def want_mix(self, count: str, size: str) -> None:
        """Multicast `count` messages with log-uniform sizes up to `size`."""
        draw = random.Random(f"{self.pid} {len(self.todo)}")
        for _ in range(int(count)):
            self.want_send("1", str(round(int(size) ** draw.random())))

    def want_pieces(self, count: str, size: str) -> None:
        """Multicast one message in `count` fragments of `size` bytes."""
        if not self._wanted:
            return
        each = int(size)
        message = self.recorder.new_message(int(count) * each)
        for start in range(0, len(message), each):
            last = start + each >= len(message)
            place = PartialType.FIRST if start == 0 else PartialType.LAST if last else PartialType.CONTINUED
            request = piece_request(place, message[start : start + each], len(message))
            self._do("last piece" if last else "piece", request, message)

    def _do(self, what: str, request: bytes, message: bytes = b"", *, answered: bool = True) -> None:
        self.want(Pending(what, request, Multicast(self._wanted, message), answered))

    # The connection to the daemon.

    def ready(self, pending: Pending) -> Pending | None:
        """Skip all requests but joins while the client is in no group, because its join was refused."""
        return pending if self.group or pending.what == "join" else None

    def on_request_read(self, pending: Pending) -> None:
        """Record a multicast as sent when the daemon reads it."""
        if pending.what == "send":
            self._sent(pending)

    def _sent(self, pending: Pending) -> None:
        recorder = self.recorder
        group, message = pending.about
        number = recorder.intern(message)
        pieces = pending.what != "send"
        recorder.record(ProgramSent(recorder.now, self.incarnation, self.pid, group, number, pieces))

    def answered(self, pending: Pending, error: int, answer: bytes) -> None:
        recorder = self.recorder
        if error != CsError.OK:
            recorder.record(Refused(recorder.now, self.incarnation, self.pid, pending.what, error))
            self._give_up(pending)
        elif pending.what == "last piece":
            self._sent(pending)
        else:
            self._moved(pending)

    def ended(self, how: str) -> None:
        """Record the exit. A join or leave that the daemon has read takes effect even without a response."""
        if self.awaited is not None:
            self._moved(self.awaited)
        super().ended(how)

    def _moved(self, pending: Pending) -> None:
        """Record that the client has joined or left its group."""
        recorder = self.recorder
        if pending.what == "join":
            self.group = pending.about.group
            recorder.record(ProgramJoined(recorder.now, self.incarnation, self.pid, self.group))
        elif pending.what == "quit":
            self.group = b""
            self._pieces.clear()
            recorder.record(ProgramEnded(recorder.now, self.incarnation, self.pid, "leave"))

    def _give_up(self, refused: Pending) -> None:
        """Drop the remaining fragments of a refused message, or forget a refused join."""
        if refused.what == "join":
            self._wanted = b""
        while self.todo and self.todo[0].what in ("piece", "last piece"):
            if self.todo[0].about.message is not refused.about.message:
                break
            self.todo.popleft()

    def event(self, event: bytes) -> None:
        head = RESPONSE_HEADER.unpack(event)
        match head.id:
            case CpgEvent.CONFCHG:
                self._view(event)
            case CpgEvent.DELIVER:
                message = cpg.DELIVER_EVENT.unpack(event)
                self._delivered((message.nodeid, message.pid), event[cpg.DELIVER_EVENT.size :])
            case CpgEvent.PARTIAL_DELIVER:
                part = cpg.PARTIAL_DELIVER_EVENT.unpack(event)
                self._piece((part.nodeid, part.pid), part.type, event[cpg.PARTIAL_DELIVER_EVENT.size :])

    def _view(self, event: bytes) -> None:
        change = cpg.unpack_confchg(event)
        recorder = self.recorder
        members = tuple((a.nodeid, a.pid) for a in change.members)
        left = tuple((a.nodeid, a.pid, a.reason) for a in change.left)
        joined = tuple((a.nodeid, a.pid, a.reason) for a in change.joined)
        for nodeid, pid, _ in left:
            self._pieces.pop((nodeid, pid), None)
        recorder.record(ProgramView(recorder.now, self.incarnation, self.pid, members, left, joined))

    def _delivered(self, sender: tuple[int, int], body: bytes) -> None:
        recorder = self.recorder
        number = recorder.intern(body)
        recorder.record(ProgramDelivered(recorder.now, self.incarnation, self.pid, sender, number))

    def _piece(self, sender: tuple[int, int], place: int, body: bytes) -> None:
        if place == PartialType.FIRST:
            self._pieces[sender] = [body]
        elif sender in self._pieces:
            self._pieces[sender].append(body)
            if place == PartialType.LAST:
                self._delivered(sender, b"".join(self._pieces.pop(sender)))
