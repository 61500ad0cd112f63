"""A program that uses the message service: it reads one queue at a time, and sends to any."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from aisexec.sim.cluster.history import Life
from aisexec.sim.programs.caller import Caller
from aisexec.sim.programs.program import Pending, Recorder, pack
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import msg
from aisexec_ipc.layouts.msg import (
    MsgAttributes,
    MsgCreationFlag,
    MsgMessage,
    MsgOpenFlag,
    MsgPolicy,
    MsgReceivedResponse,
    MsgRequest,
)
from aisexec_ipc.layouts.sa import TIME_END, pack_name

FOREVER = "end"
"""In a plan: a queue that stays."""

NUMBERED = 20
"""Bytes of messages that have a number; shorter ones look to checkers like some that are not here."""

POLICIES = {policy.name.lower().replace("_", "-"): policy for policy in MsgPolicy}


class MsgProgram(Caller):
    """open, close, get: about the program's number for the queue and its name; open: does it stay for ever?

    send, ask: the destination, the message, its priority; reply: the message, and the one that it answers.
    get and ask have for a result the message they got, the node that sent it, and its priority.
    """

    service: ClassVar[str] = msg.SERVICE_NAME
    verbs: ClassVar[Mapping[str, str]] = {
        "open": "NODE PID NAME SIZE TIME: SIZE bytes a priority; a queue for TIME seconds, or to the `end`",
        "close": "NODE PID",
        "unlink": "NODE PID NAME",
        "group": "NODE PID GROUP POLICY NAME: puts a queue into a group, which is made if it is not there",
        "send": "NODE PID NAME COUNT SIZE PRIORITY: so many messages to a queue or a group",
        "ask": "NODE PID NAME TIME: a message whose answer is waited for",
        "get": "NODE PID COUNT TIME: so many messages, waiting TIME seconds for each; answers are given",
    }

    def __init__(self, recorder: Recorder, life: Life, client: int, pid: int) -> None:
        super().__init__(recorder, life, client, pid)
        self._number = 0
        self._name = ""
        """Of the queue that will be open when all that is to do is done."""
        self._refused = 0

    # What the plan wants of it.

    def want_open(self, name: str, size: str, time: str) -> None:
        """Created if it is not there; others may have it.  Every other program is called back."""
        if self._name:
            return
        self._number += 1
        self._name = name
        stays = time == FOREVER
        retention = TIME_END if stays else int(float(time) * 1e9)
        flags = MsgCreationFlag.PERSISTENT if stays else 0
        attributes = MsgAttributes((int(size),) * msg.PRIORITIES, retention, flags)
        layout = msg.MSG_OPEN_REQUEST
        request = pack(
            layout,
            MsgRequest.QUEUE_OPEN,
            layout.size,
            self._number,
            attributes,
            MsgOpenFlag.CREATE | (MsgOpenFlag.RECEIVE_CALLBACK if self.pid % 2 else 0),
            pack_name(name.encode()),
        )
        self.call("open", request, self._number, name, stays)

    def want_close(self) -> None:
        """The queue, not the connection."""
        if self._name:
            layout = msg.MSG_QUEUE_REQUEST
            request = pack(layout, MsgRequest.QUEUE_CLOSE, layout.size, self._number)
            self.call("close", request, self._number, self._name)
            self._name = ""

    def want_unlink(self, name: str) -> None:
        """Whoever has it open."""
        layout = msg.MSG_NAME_REQUEST
        self.call(
            "unlink", pack(layout, MsgRequest.QUEUE_UNLINK, layout.size, pack_name(name.encode())), name
        )

    def want_group(self, group: str, policy: str, name: str) -> None:
        """Two calls."""
        create, insert = msg.MSG_GROUP_CREATE_REQUEST, msg.MSG_MEMBER_REQUEST
        names = pack_name(group.encode()), pack_name(name.encode())
        made = pack(create, MsgRequest.GROUP_CREATE, create.size, POLICIES[policy], names[0])
        self.call("group", made, group, policy)
        self.call("insert", pack(insert, MsgRequest.GROUP_INSERT, insert.size, *names), group, name)

    def want_send(self, name: str, count: str, size: str, priority: str) -> None:
        """One after the other."""
        for _ in range(int(count)):
            data = self.recorder.new_message(max(int(size), NUMBERED))
            request = self._message(MsgRequest.SEND, name, data, 0, int(priority))
            self.call("send", request, name, self.recorder.intern(data), int(priority))

    def want_ask(self, name: str, time: str) -> None:
        """Some reader will answer, or none."""
        data = self.recorder.new_message(20)
        request = self._message(MsgRequest.SEND_RECEIVE, name, data, int(float(time) * 1e9), 0)
        self.call("ask", request, name, self.recorder.intern(data), 0)

    def _message(self, call: MsgRequest, name: str, data: bytes, timeout: int, priority: int) -> bytes:
        layout = msg.MSG_SEND_REQUEST
        about = MsgMessage(0, 0, len(data), 0, priority)
        size = layout.size + len(data)
        return pack(layout, call, size, 0, timeout, msg.ANY_SIZE, 0, about, pack_name(name.encode())) + data

    def want_get(self, count: str, time: str) -> None:
        """If it has a queue open then."""
        if self._name:
            layout, timeout = msg.MSG_GET_REQUEST, int(float(time) * 1e9)
            request = pack(layout, MsgRequest.GET, layout.size, self._number, timeout, msg.ANY_SIZE)
            for _ in range(int(count)):
                self.call("get", request, self._number, self._name)

    # Between it and the executive.

    def ready(self, pending: Pending) -> Pending | None:
        """What needs the queue is left out when somebody else has it."""
        about = pending.about.about
        return None if pending.what in ("get", "close") and about[0] == self._refused else pending

    def answered(self, pending: Pending, error: int, answer: bytes) -> None:
        """A call that has to wait has a ticket: that is what comes next.  A question gets an answer."""
        if pending.what in ("get", "ask") and error == CsError.OK:
            got = msg.MSG_RECEIVED_RESPONSE.unpack(answer)
            if got.ticket:
                layout = msg.MSG_WAIT_REQUEST
                request = pack(layout, MsgRequest.WAIT, layout.size, got.ticket)
                self.todo.appendleft(pending._replace(request=request))
                return
            if got.sender_id:
                self._reply(got, answer)
        super().answered(pending, error, answer)
        if pending.what == "open" and error != CsError.OK:
            self._refused = pending.about.about[0]
            if self._refused == self._number:
                self._name = ""

    def _reply(self, question: MsgReceivedResponse, answer: bytes) -> None:
        data = self.recorder.new_message(20)
        layout = msg.MSG_REPLY_REQUEST
        about = MsgMessage(0, 0, len(data), 0, 0)
        size = layout.size + len(data)
        request = pack(layout, MsgRequest.REPLY, size, 0, question.sender_id, 0, about) + data
        asked = self.recorder.intern(_data(question, answer))
        self.call("reply", request, self.recorder.intern(data), asked)
        self.todo.rotate(1)

    def result(self, pending: Pending, error: int, answer: bytes) -> tuple[Any, ...]:
        """See the class."""
        if pending.what not in ("get", "ask") or error != CsError.OK:
            return ()
        got = msg.MSG_RECEIVED_RESPONSE.unpack(answer)
        return self.recorder.intern(_data(got, answer)), got.nodeid, got.message.priority


def _data(got: MsgReceivedResponse, answer: bytes) -> bytes:
    return msg.parts_of(answer, msg.MSG_RECEIVED_RESPONSE.size, got.message)[1]
