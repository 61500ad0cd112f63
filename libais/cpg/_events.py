"""Decodes CPG event messages into `Event` objects, and reassembles fragmented messages."""

from __future__ import annotations

from collections.abc import Iterable

from aisexec_ipc.layouts.calls import payload
from aisexec_ipc.layouts.cpg import (
    DELIVER_EVENT,
    GROUP_NAME_MAX,
    PARTIAL_DELIVER_EVENT,
    Address,
    CpgEvent,
    PartialType,
    Reason,
    group_name,
    unpack_confchg,
    unpack_totem_confchg,
)
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from libais._common.types import RingId
from libais.cpg._types import ConfigChange, Deliver, Event, Process, TotemChange
from libais.errors import LibraryError, NameTooLongError, NoMemoryError
from libais.limits import MESSAGE_MAX, REASSEMBLY_BYTES_MAX

PAYLOAD_SIZE_OFFSETS: dict[int, int] = {
    CpgEvent.DELIVER: DELIVER_EVENT.offset_of("msglen"),
    CpgEvent.PARTIAL_DELIVER: PARTIAL_DELIVER_EVENT.offset_of("fraglen"),
}


def decode_group(name: bytes) -> str:
    """Decode a group name.  Bytes that are not UTF-8 become surrogate escapes."""
    return name.decode("utf-8", "surrogateescape")


def encode_group(group: str | bytes) -> bytes:
    """Encode a group name.  This is the inverse of `decode_group`; bytes are returned unchanged."""
    return group if isinstance(group, bytes) else group.encode("utf-8", "surrogateescape")


def checked_group(what: str, group: str | bytes) -> bytes:
    """Encode a group name for the call `what`.  Raises NameTooLongError above 128 bytes."""
    name = encode_group(group)
    if len(name) > GROUP_NAME_MAX:
        raise NameTooLongError(f"{what}: group name of {len(name)} bytes, limit {GROUP_NAME_MAX}")
    return name


def processes(addresses: Iterable[Address]) -> tuple[Process, ...]:
    """Convert the addresses in a message to `Process` objects."""
    return tuple(Process(nodeid, pid, _reason(reason)) for nodeid, pid, reason in addresses)


def _reason(value: int) -> Reason:
    try:
        return Reason(value)
    except ValueError:
        return Reason.UNDEFINED


class Decoder:
    """Decodes the events of one connection, in order."""

    def __init__(self) -> None:
        self._fragments: dict[tuple[int, int], bytearray] = {}
        self._added: bytes | None = None
        """The newest fragment of an incomplete message.  An interrupted call passes it again."""

    @property
    def _held(self) -> int:
        return sum(map(len, self._fragments.values()))

    def decode(self, message: bytes) -> Event | None:
        """Return the event in `message`, or None if it is a fragment of an incomplete message.

        Raises ValueError for inconsistent lengths and LibraryError for an unknown event.  Raises
        NoMemoryError if a fragmented message exceeds the limits; only that message is dropped.
        """
        identifier = RESPONSE_HEADER.unpack(message).id
        if identifier == CpgEvent.DELIVER:
            return _deliver(message)
        if identifier == CpgEvent.PARTIAL_DELIVER:
            return self._partial(message)
        if identifier == CpgEvent.CONFCHG:
            return self._confchg(message)
        if identifier == CpgEvent.TOTEM_CONFCHG:
            change = unpack_totem_confchg(message)
            return TotemChange(RingId(change.ring_nodeid, change.ring_seq), change.members)
        raise LibraryError(f"the daemon sent an event of unknown type {identifier}")

    def _confchg(self, message: bytes) -> ConfigChange:
        change = unpack_confchg(message)
        for address in change.left:
            self._drop((address.nodeid, address.pid))
        return ConfigChange(
            decode_group(change.group),
            processes(change.members),
            processes(change.left),
            processes(change.joined),
        )

    def _partial(self, message: bytes) -> Deliver | None:
        if message is self._added:
            return None
        head = PARTIAL_DELIVER_EVENT.unpack(message)
        fragment = payload(message, PARTIAL_DELIVER_EVENT.size, head.fraglen)
        sender = (head.nodeid, head.pid)
        if head.type == PartialType.FIRST:
            # If an earlier message is incomplete, its sender was interrupted and has started again.
            self._drop(sender)
            self._fragments[sender] = bytearray()
        collected = self._fragments.get(sender)
        if collected is None:
            return None
        size = len(collected) + head.fraglen
        held = self._held + head.fraglen
        if head.msglen > MESSAGE_MAX or size > head.msglen or held > REASSEMBLY_BYTES_MAX:
            self._drop(sender)
            raise NoMemoryError(
                f"message of {head.msglen} bytes from process {head.pid} on node {head.nodeid} dropped: "
                f"{size} bytes received, {held} bytes buffered for all senders, "
                f"limits are {MESSAGE_MAX} and {REASSEMBLY_BYTES_MAX}"
            )
        collected[len(collected) :], self._added = fragment, message  # no signal can separate these two
        if head.type != PartialType.LAST:
            return None
        self._drop(sender)
        self._added = None
        if len(collected) != head.msglen:
            raise ValueError(
                f"message of {head.msglen} bytes from process {head.pid} on node {head.nodeid} "
                f"ended after {len(collected)}"
            )
        return Deliver(decode_group(group_name(head)), head.nodeid, head.pid, bytes(collected))

    def _drop(self, sender: tuple[int, int]) -> None:
        self._fragments.pop(sender, None)


def _deliver(message: bytes) -> Deliver:
    head = DELIVER_EVENT.unpack(message)
    return Deliver(
        decode_group(group_name(head)),
        head.nodeid,
        head.pid,
        payload(message, DELIVER_EVENT.size, head.msglen),
    )
