"""A simulated client of the message service. It reads one queue at a time, and sends to any."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, ClassVar

from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import msg
from aisexec_ipc.layouts.headers import REQUEST_HEADER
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
from aisexec_tools.sim.cluster.history import Incarnation
from aisexec_tools.sim.programs.program import Pending, Recorder, pack
from aisexec_tools.sim.services.msg.job_program import VERBS, JobProgram

FOREVER = "end"
"""The retention time in a plan that stands for a persistent queue."""

NUMBERED_SIZE_MIN = 20
"""Minimum size of a numbered message. The checkers would mistake a shorter one for a placeholder."""

POLICIES = {policy.name.lower().replace("_", "-"): policy for policy in MsgPolicy}


class MsgProgram(JobProgram):
    """A simulated client that records its calls for the checkers.

    The `about` of a call is:
    * open, close, get: the handle number and queue name; for open also whether the queue is persistent
    * send, ask: the destination, the message and its priority
    * reply: the message and the request that it answers

    The result of get and ask is the received message, its sender's node and its priority.
    """

    service: ClassVar[str] = msg.SERVICE_NAME
    verbs: ClassVar[Mapping[str, str]] = {
        "open": "NODE PID NAME SIZE TIME: open a queue of SIZE bytes a priority, kept for TIME s or `end`",
        "close": "NODE PID",
        "unlink": "NODE PID NAME",
        "purge": "NODE PID NAME: remove all messages; the checkers of lost messages do not allow for this",
        "group": "NODE PID GROUP POLICY NAME: add a queue to a group, creating the group if necessary",
        "send": "NODE PID NAME COUNT SIZE PRIORITY: send COUNT messages to a queue or group",
        "ask": "NODE PID NAME TIME: send a request and wait TIME seconds for the reply",
        "get": "NODE PID COUNT TIME: read COUNT messages, waiting TIME seconds for each; reply to requests",
        **VERBS,
    }

    def __init__(self, recorder: Recorder, incarnation: Incarnation, client: int, pid: int) -> None:
        super().__init__(recorder, incarnation, client, pid)
        self._number = 0
        self._name = ""
        """Name of the queue that will be open once all queued calls have finished."""
        self._refused = 0

    # Plan verbs.

    def want_open(self, name: str, size: str, time: str) -> None:
        """Open a queue, creating it if necessary. Clients with an odd pid ask for notifications."""
        if self._name:
            return
        self._number += 1
        self._name = name
        sync_periods = time == FOREVER
        retention = TIME_END if sync_periods else int(float(time) * 1e9)
        flags = MsgCreationFlag.PERSISTENT if sync_periods else 0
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
        self.call("open", request, self._number, name, sync_periods)

    def want_close(self) -> None:
        """Close the open queue, and keep the connection."""
        if self._name:
            layout = msg.MSG_QUEUE_REQUEST
            request = pack(layout, MsgRequest.QUEUE_CLOSE, layout.size, self._number)
            self.call("close", request, self._number, self._name)
            self._name = ""

    def want_unlink(self, name: str) -> None:
        """Unlink a queue, even if a client has it open."""
        layout = msg.MSG_NAME_REQUEST
        self.call(
            "unlink", pack(layout, MsgRequest.QUEUE_UNLINK, layout.size, pack_name(name.encode())), name
        )

    def want_purge(self, name: str) -> None:
        """Remove all messages of a queue."""
        layout = msg.MSG_NAME_REQUEST
        self.call("purge", pack(layout, MsgRequest.PURGE, layout.size, pack_name(name.encode())), name)

    def want_group(self, group: str, policy: str, name: str) -> None:
        """Create a group and insert a queue into it."""
        create, insert = msg.MSG_GROUP_CREATE_REQUEST, msg.MSG_MEMBER_REQUEST
        names = pack_name(group.encode()), pack_name(name.encode())
        made = pack(create, MsgRequest.GROUP_CREATE, create.size, POLICIES[policy], names[0])
        self.call("group", made, group, policy)
        self.call("insert", pack(insert, MsgRequest.GROUP_INSERT, insert.size, *names), group, name)

    def want_send(self, name: str, count: str, size: str, priority: str) -> None:
        """Send `count` messages, one after the other."""
        for _ in range(int(count)):
            data = self.recorder.new_message(max(int(size), NUMBERED_SIZE_MIN))
            request = self._message(MsgRequest.SEND, name, data, 0, int(priority))
            self.call("send", request, name, self.recorder.intern(data), int(priority))

    def want_ask(self, name: str, time: str) -> None:
        """Send a request and wait up to `time` seconds for its reply."""
        data = self.recorder.new_message(20)
        request = self._message(MsgRequest.SEND_RECEIVE, name, data, int(float(time) * 1e9), 0)
        self.call("ask", request, name, self.recorder.intern(data), 0)

    def _message(self, call: MsgRequest, name: str, data: bytes, timeout: int, priority: int) -> bytes:
        layout = msg.MSG_SEND_REQUEST
        about = MsgMessage(0, 0, len(data), 0, priority)
        size = layout.size + len(data)
        return pack(layout, call, size, 0, timeout, msg.ANY_SIZE, 0, about, pack_name(name.encode())) + data

    def want_get(self, count: str, time: str) -> None:
        """Read `count` messages from the open queue, if there is one."""
        if self._name:
            layout, timeout = msg.MSG_GET_REQUEST, int(float(time) * 1e9)
            request = pack(layout, MsgRequest.GET, layout.size, self._number, timeout, msg.ANY_SIZE)
            for _ in range(int(count)):
                self.call("get", request, self._number, self._name)

    # Interaction with the executive.

    def ready(self, pending: Pending) -> Pending | None:
        """Skip a get or close if the queue could not be opened."""
        about = pending.about.about
        return None if pending.what in ("get", "close") and about[0] == self._refused else pending

    def should_retry(self, pending: Pending) -> bool:
        """A wait has used up its ticket, so its TRY_AGAIN is final."""
        is_wait = pending.what == "get" and REQUEST_HEADER.unpack(pending.request).id == MsgRequest.WAIT
        return not is_wait and super().should_retry(pending)

    def answered(self, pending: Pending, error: int, answer: bytes) -> None:
        """Handle a response: wait on a ticket if it has one, and reply if the message is a request."""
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
        answered = self.recorder.intern(_data(question, answer))
        self.call("reply", request, self.recorder.intern(data), answered)
        self.todo.rotate(1)

    def result(self, pending: Pending, error: int, answer: bytes) -> tuple[Any, ...]:
        """Return the message, sender's node and priority of a successful get or ask."""
        if pending.what not in ("get", "ask") or error != CsError.OK:
            return ()
        got = msg.MSG_RECEIVED_RESPONSE.unpack(answer)
        return self.recorder.intern(_data(got, answer)), got.nodeid, got.message.priority


def _data(got: MsgReceivedResponse, answer: bytes) -> bytes:
    return msg.parts_of(answer, msg.MSG_RECEIVED_RESPONSE.size, got.message)[1]
