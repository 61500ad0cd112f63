"""The quorum device: a local client that registers and then casts its vote by polling regularly.

A node has at most one device, and all devices in a cluster have the same name
(votequorum_qdevice_register(3)). A device that has not polled for quorum.device.timeout casts no vote. After
a membership change, synchronisation waits up to quorum.device.sync_timeout for its poll.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Protocol

from aisexec.config.types.quorum import DeviceOptions
from aisexec.icmap import u8
from aisexec.services.base.calls import request_table
from aisexec.services.base.messages import VOTE_QDEVICE_RECONFIGURE, VOTE_QDEVICE_REG
from aisexec.services.base.service import AnomalyError, Client, Context, Request
from aisexec.services.base.timers import Alarm
from aisexec.services.corosync.votequorum.state import QDEVICE, Ballot, Flag
from aisexec.totem.types import LOG_DEBUG, LOG_INFO, LOG_WARNING
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.headers import RESPONSE_HEADER, ResponseHeader
from aisexec_ipc.layouts.votequorum import (
    CALLS,
    QDEVICE_MASTER_WINS_REQUEST,
    QDEVICE_NAME_REQUEST,
    QDEVICE_NAME_SIZE,
    QDEVICE_POLL_REQUEST,
    QDEVICE_UPDATE_REQUEST,
    VotequorumRequest,
    VotequorumResponse,
)

MASTER_WINS_KEY = "runtime.votequorum.qdevice_master_wins"
OPERATION_UNREGISTER, OPERATION_REGISTER = 0, 1
DEVICE_FLAGS = (
    Flag.QDEVICE_REGISTERED | Flag.QDEVICE_ALIVE | Flag.QDEVICE_CAST_VOTE | Flag.QDEVICE_MASTER_WINS
)


class Messages(Protocol):
    """Multicasts the quorum device's messages, in order."""

    def has_room(self, count: int) -> bool: ...
    def send_nodeinfo(self, nodeid: int) -> None: ...
    def send_extra_info(self) -> None: ...
    def send_device_registration(self, operation: int, name: bytes) -> bool: ...
    def send_device_rename(self, old: bytes, new: bytes) -> bool: ...


class Device:
    """The state of this node's quorum device, and the device name shared by the cluster."""

    def __init__(self, context: Context, ballot: Ballot, messages: Messages) -> None:
        self._context = context
        self._ballot = ballot
        self._messages = messages
        options = ballot.options.device
        ballot.voters.device.votes = options.votes if options is not None else 0
        self.options = options if options is not None else DeviceOptions()
        self.name = b""
        """The name that all quorum devices in the cluster must use."""
        self.can_operate = True
        """False if the configuration does not permit a quorum device."""
        self._registering: int | None = None
        self._poller: int | None = None
        """The client that has polled last."""
        self._poll_timer: Alarm | None = None
        self.awaited = False
        """True while synchronisation is waiting for the device to poll."""

    def requests(self) -> Mapping[int, Request]:
        handlers: dict[int, Callable[[Client, bytes], None]] = {
            VotequorumRequest.QDEVICE_REGISTER: self._register,
            VotequorumRequest.QDEVICE_UNREGISTER: self._unregister,
            VotequorumRequest.QDEVICE_UPDATE: self._update,
            VotequorumRequest.QDEVICE_POLL: self._poll,
            VotequorumRequest.QDEVICE_MASTER_WINS: self._master_wins,
        }
        return request_table(handlers, CALLS)

    def start(self) -> None:
        """Enable the device if one is configured."""
        if self._ballot.options.device is not None:
            self.allow(True)

    def allow(self, can_operate: bool) -> None:
        """Enable or disable quorum device operations, and publish that in cmap."""
        self.can_operate = can_operate
        self._context.map.set("runtime.votequorum.qdevice_can_operate", u8(can_operate))

    @property
    def registered(self) -> bool:
        """True if a quorum device is registered on this node."""
        return bool(self._ballot.us.flags & Flag.QDEVICE_REGISTERED)

    def on_disconnected(self, client: int) -> None:
        """Note a break in the votes. As in corosync, the last vote counts until the poll times out."""
        if client == self._poller:
            self._poller = None
            self._context.report_device_vote(False)

    # The ring.

    def ring_changed(self) -> None:
        """If the device is alive, make synchronisation wait for its poll on the new ring."""
        self.awaited = False
        alive = Flag.QDEVICE_REGISTERED | Flag.QDEVICE_ALIVE
        if self._ballot.us.flags & alive == alive:
            self._expect_poll_within(self.options.sync_timeout)
            self.awaited = True
            self._log(
                LOG_INFO,
                f"waiting for quorum device {_text(self.name)} poll (but maximum for"
                f" {self.options.sync_timeout} ms)",
            )

    @property
    def holds_up_sync(self) -> bool:
        """True while synchronisation must wait for the registered device to poll."""
        return self.registered and self.awaited

    # Messages.

    def registration(self, sender: int, message: bytes) -> None:
        """Handle a device's registration or removal. Members repeat the registration after each ring change.
        """
        order = VOTE_QDEVICE_REG.unpack(message)
        name = _name(order.name)
        if name is None:
            raise AnomalyError("quorum device name is not NUL-terminated")
        if order.operation == OPERATION_REGISTER:
            self._registration(sender, name)
        elif order.operation == OPERATION_UNREGISTER and not any(
            node.flags & Flag.QDEVICE_REGISTERED for node in self._ballot.voters.members
        ):
            self.name = b""

    def _registration(self, sender: int, name: bytes) -> None:
        if sender != self._context.nodeid:
            self.name = self.name or name
            return
        if self.registered or self._registering is None:
            return
        self.name = self.name or name
        client, self._registering = self._registering, None
        error = CsError.OK
        if name == self.name:
            self._ballot.us.flags |= Flag.QDEVICE_REGISTERED
            self._messages.send_nodeinfo(QDEVICE)
            self._messages.send_nodeinfo(self._context.nodeid)
        else:
            self._log_other_name("register", name)
            error = CsError.EXIST
        self._answer(client, error)

    def renaming(self, sender: int, message: bytes) -> None:
        """Handle a message that renames the quorum device."""
        order = VOTE_QDEVICE_RECONFIGURE.unpack(message)
        old, new = _name(order.oldname), _name(order.newname)
        if old is None or new is None:
            raise AnomalyError("quorum device name is not NUL-terminated")
        if old == self.name:
            self.name = new

    # Requests.

    def _register(self, client: Client, message: bytes) -> None:
        name = _name(QDEVICE_NAME_REQUEST.unpack(message).name)
        if not name:
            self._answer(client.id, CsError.INVALID_PARAM)
        elif not self.can_operate:
            self._log(
                LOG_INFO,
                "Registration of quorum device is disabled by incorrect corosync.conf."
                " See logs for more information",
            )
            self._answer(client.id, CsError.ACCESS)
        elif self.registered:
            if name != self.name:
                self._log_other_name("re-register", name)
            self._answer(client.id, CsError.OK if name == self.name else CsError.EXIST)
        elif self._registering is not None:
            self._log(LOG_WARNING, "Registration request already in progress")
            self._answer(client.id, CsError.TRY_AGAIN)
        else:
            # The response is sent on delivery, so fail now if the message cannot be sent.
            if self._messages.send_device_registration(OPERATION_REGISTER, name):
                self._registering = client.id
            else:
                self._answer(client.id, CsError.NO_RESOURCES)

    def _unregister(self, client: Client, message: bytes) -> None:
        name = _name(QDEVICE_NAME_REQUEST.unpack(message).name)
        error = self._check(name)
        if error is CsError.OK and not self._messages.has_room(3):
            error = CsError.NO_RESOURCES
        if error is CsError.OK:
            self._stop_waiting()
            self._context.report_device_vote(False)
            us = self._ballot.us
            us.flags &= ~DEVICE_FLAGS
            if us.known_extra_info:  # older corosync nodes log this message as unknown
                us.set_extra_info(b"")
                self._messages.send_extra_info()
            self._messages.send_nodeinfo(self._context.nodeid)
            self._messages.send_device_registration(OPERATION_UNREGISTER, self.name)
        self._answer(client.id, error)

    def _update(self, client: Client, message: bytes) -> None:
        request = QDEVICE_UPDATE_REQUEST.unpack(message)
        old, new = _name(request.oldname), _name(request.newname)
        error = self._check(old)
        if error is CsError.OK and not new:
            error = CsError.INVALID_PARAM
        if error is CsError.OK and not self._messages.send_device_rename(old or b"", new or b""):
            error = CsError.NO_RESOURCES
        self._answer(client.id, error)

    def _poll(self, client: Client, message: bytes) -> None:
        request = QDEVICE_POLL_REQUEST.unpack(message)
        self._poller = client.id
        ring_id = self._ballot.ring_id
        error = self._check(_name(request.name))
        if error is CsError.OK and self.can_operate:  # even if the poll is for an old ring
            self._context.report_device_vote(bool(request.cast_vote))
        if not self.can_operate:
            error = CsError.ACCESS
        elif self.registered and (request.ring_nodeid, request.ring_seq) != (ring_id.rep, ring_id.seq):
            self._log(
                LOG_DEBUG,
                f"Received poll ring id ({request.ring_nodeid:x}.{request.ring_seq:x}) != last sync ring id"
                f" ({ring_id.rep:x}.{ring_id.seq:x}). Ignoring poll call.",
            )
            error = CsError.MESSAGE_ERROR
        if error is CsError.OK:
            self._set({Flag.QDEVICE_ALIVE: True, Flag.QDEVICE_CAST_VOTE: bool(request.cast_vote)})
            self._expect_poll_within(self.options.timeout)
            self.awaited = False
        self._answer(client.id, error)

    def _master_wins(self, client: Client, message: bytes) -> None:
        request = QDEVICE_MASTER_WINS_REQUEST.unpack(message)
        error = self._check(_name(request.name)) if self.can_operate else CsError.ACCESS
        if error is CsError.OK:
            self._set({Flag.QDEVICE_MASTER_WINS: bool(request.allow)})
            self._ballot.master_wins = bool(request.allow)
            self._context.map.set(MASTER_WINS_KEY, u8(request.allow & 0xFF))
        self._answer(client.id, error)

    def _check(self, name: bytes | None) -> CsError:
        if not self.registered:
            return CsError.NOT_EXIST
        return CsError.OK if name == self.name else CsError.INVALID_PARAM

    def _answer(self, client: int, error: CsError) -> None:
        answer = ResponseHeader(VotequorumResponse.STATUS, RESPONSE_HEADER.size, error)
        self._context.respond(client, RESPONSE_HEADER.pack(answer))

    # Flags and time.

    def _set(self, values: Mapping[Flag, bool]) -> None:
        """Set or clear this node's flags, and multicast them if they have changed."""
        us = self._ballot.us
        before = us.flags
        for flag, wanted in values.items():
            us.flags = us.flags | flag if wanted else us.flags & ~flag
        if us.flags != before:
            self._messages.send_nodeinfo(self._context.nodeid)

    def _expect_poll_within(self, milliseconds: int) -> None:
        if self._poll_timer is not None:
            self._poll_timer.cancel()
        self._poll_timer = self._context.call_later(milliseconds / 1000, self._on_poll_timeout)

    def _stop_waiting(self) -> None:
        if self._poll_timer is not None:
            self._poll_timer.cancel()
            self._poll_timer = None
            self.awaited = False

    def _on_poll_timeout(self) -> None:
        self._poll_timer = None
        self.awaited = False  # always, because synchronisation on all nodes is waiting
        us = self._ballot.us
        if not us.flags & Flag.QDEVICE_ALIVE:
            return
        us.flags &= ~(Flag.QDEVICE_ALIVE | Flag.QDEVICE_CAST_VOTE)
        self._context.report_device_vote(False)
        self._log(LOG_INFO, f"lost contact with quorum device {_text(self.name)}")
        self._messages.send_nodeinfo(self._context.nodeid)

    def _log(self, priority: int, text: str) -> None:
        self._context.log(priority, text)

    def _log_other_name(self, what: str, name: bytes) -> None:
        self._log(
            LOG_WARNING,
            f"A new qdevice with different name (new: {_text(name)} old: {_text(self.name)})"
            f" is trying to {what}!",
        )


def _name(field: bytes) -> bytes | None:
    """Return the name up to its first NUL, or None if there is none (corosync would overrun the field)."""
    assert len(field) == QDEVICE_NAME_SIZE
    name, end, _ = field.partition(b"\0")
    return name if end else None


def _text(name: bytes) -> str:
    return name.decode("utf-8", "replace")
