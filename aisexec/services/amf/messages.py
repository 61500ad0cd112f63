"""What nodes say to each other about application failover (service 23; corosync drops it unread)."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from enum import IntEnum
from typing import Annotated, Final, NamedTuple

from aisexec.services.amf.limits import ATTRIBUTE_BYTES_MAX, TEXT_MAX
from aisexec.services.base import AnomalyError
from aisexec.services.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec_ipc.layout import I64, U8, U16, U32, U64, Layout, Nested

SERVICE: Final = 23


class Function(IntEnum):
    """Of executive messages."""

    GO = 0
    """From here on work is given out, or none."""
    RENEW = 1
    """The sender is still there."""
    ABANDON = 2
    """What a lost node had is over."""
    CLEAN = 3
    """Nothing runs at the sender; it may get work, unless it leaves."""
    BEGIN = 4
    """The cluster's start has come so far."""
    DONE = 5
    """A unit has carried out an order.

    With number 0, which no order has, so that older nodes pass it over: it waits for one of its components;
    detail: see aisexec.services.amf.steps.
    """
    PRESENCE = 6
    """instance: 0 for a whole unit, else one of its components: its place and 1."""
    FAILED = 7
    """A unit has ended and is not started again by its node."""
    CONTINUE = 8
    """There are decisions left to make.  detail: KNOWS_RETURN of who knows HOLDS and RETURNS; number:
    RIVALS of who knows that; unit: a Greeting, instance: its ring.

    Or detail: LEASED, see aisexec.services.amf.maintenance; number: the ring; unit: a nodeid; instance: the
    end of the time of the latest order.
    """
    ADMIN = 9
    """An operator's order: detail is the operation, instance the kind of entity, unit its number; number: a
    nodeid."""
    GONE = 10
    """The sender has ended what a former amf.conf had it do for an instance."""
    ERROR = 11
    """Of a component, instance is its place: detail is the recovery, or 0 when it is over."""
    ORDERS = 12
    """What operators ordered before the cluster was started, see aisexec.services.amf.orders."""
    STATE = 13
    ATTRIBUTE = 14
    """Of a resource agent, see aisexec.services.amf.attributes; unit: a nodeid, detail: flags; its name, NUL
    and its value follow.  number: of the request, for who has sent it; or when it was said first."""
    NOTIFY = 15
    """An agent wants the others to be told: detail is the operation, instance 1 behind it, unit who acts."""
    NOTIFIED = 16
    """number: that of NOTIFY; unit: who was told."""
    HOLDS = 17
    """Units run at the sender, and the others have forgotten it or never heard: see pack_units.  Nothing else
    does, and it may get work.  detail: RIVALS, if all know it."""
    RETURNS = 18
    """The executive of the sender is about to be started anew, and what runs there goes on."""


KNOWS_RETURN: Final = 1
LEASED: Final = 2
IDLE: Final = 3
"""Detail of CONTINUE: see aisexec.services.amf.strangers."""
CLEARED: Final = 4
"""Another one: see aisexec.services.amf.new_units."""
RIVALS: Final = 1
"""Of units that claim the same, all are noted until they have stopped."""


class AmfOp(NamedTuple):
    """All but STATE; a text may follow.

    time: nanoseconds since 1970 by the sender's clock.  digest: of the sender's amf.conf: numbers mean
    something only where it is the same.  number: of an order, a ring, a renewal.
    """

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    time: I64
    digest: U64
    number: U64
    detail: U32
    unit: U32
    instance: U32


AMF_OP = Layout(AmfOp, align=0)


def pack_op(
    function: Function,
    time: int,
    digest: int,
    *,
    number: int = 0,
    detail: int = 0,
    unit: int = 0,
    instance: int = 0,
    text: str = "",
    rest: bytes = b"",
) -> bytes:
    """Everything but STATE."""
    said = rest or text.encode("utf-8", "backslashreplace")[:TEXT_MAX]
    header = ExecHeader(exec_id(SERVICE, function), AMF_OP.size + len(said))
    return AMF_OP.pack(AmfOp(header, time, digest, number, detail, unit, instance)) + said


class Claimed(NamedTuple):
    """A unit that runs already."""

    unit: int
    stands_by: bool
    """Else it is active."""
    works: bool
    """All of it runs, as it is to."""


def pack_units(units: Iterable[Claimed]) -> bytes:
    """What follows HOLDS."""
    numbers = (one.unit << 2 | one.works << 1 | one.stands_by for one in units)
    return b"".join(number.to_bytes(4, "little") for number in numbers)


def unpack_units(packed: bytes) -> list[Claimed]:
    """Inverse of pack_units."""
    numbers = (int.from_bytes(packed[at : at + 4], "little") for at in range(0, len(packed), 4))
    return [Claimed(number >> 2, bool(number & 1), bool(number & 2)) for number in numbers]


def rest_of(message: bytes) -> bytes:
    """What follows an operation."""
    return message[AMF_OP.size :]


def text_of(message: bytes) -> str:
    """For people."""
    return message[AMF_OP.size :][:TEXT_MAX].decode("utf-8", "replace")


class Fact(IntEnum):
    """What an entry of STATE says."""

    CLUSTER = 0
    """detail: phase."""
    NODE = 1
    """unit: nodeid; flags: 2 if it may have no lease; detail: if it is ready, that and 1; text: its fault."""
    UNIT = 2
    """detail: presence; text: its fault."""
    GIVEN = 3
    """detail: role; flags: done 1, hot 2."""
    PLANNED = 4
    """detail: role."""
    ADMIN = 5
    """instance: kind of entity; unit: its number; detail: state."""
    MAINTENANCE = 7
    """unit: the nodeid."""
    AT = 9
    """unit; instance: the place of a component; number: the nodeid."""
    LEFTOVER = 8
    """instance; unit: the nodeid."""
    EVENT = 10
    """Of the history: instance is the entity's number, detail its kind, flags a role."""
    WAS = 6
    """instance; text: who was active."""
    ATTRIBUTE = 12
    """unit: a nodeid; detail: flags; text: name, NUL and value."""


FACTS = {int(fact): fact for fact in Fact}


class AmfEntry(NamedTuple):
    """A text follows."""

    number: U64
    since: I64
    unit: U32
    instance: U32
    text_size: U16
    fact: U8
    detail: U8
    flags: U8


AMF_ENTRY = Layout(AmfEntry, align=0)


class Entry(NamedTuple):
    """One thing that a node knows."""

    fact: Fact
    unit: int = 0
    instance: int = 0
    detail: int = 0
    flags: int = 0
    number: int = 0
    since: int = 0
    text: str = ""


def pack_entry(entry: Entry) -> bytes:
    """For STATE."""
    most = ATTRIBUTE_BYTES_MAX if entry.fact is Fact.ATTRIBUTE else TEXT_MAX
    text = entry.text.encode("utf-8", "backslashreplace")[:most]
    places = entry.unit, entry.instance, len(text)
    head = AmfEntry(entry.number, entry.since, *places, entry.fact, entry.detail, entry.flags)
    return AMF_ENTRY.pack(head) + text


def unpack_entries(packed: bytes) -> Iterator[Entry]:
    """Of a STATE; AnomalyError when it contradicts itself."""
    at = 0
    while at < len(packed):
        head = AMF_ENTRY.unpack(packed, at)
        at += AMF_ENTRY.size
        if head.fact not in FACTS or at + head.text_size > len(packed):
            raise AnomalyError(f"state: entry {head.fact} with {head.text_size} bytes of text")
        text = packed[at : at + head.text_size].decode("utf-8", "replace")
        at += head.text_size
        yield Entry(
            FACTS[head.fact], head.unit, head.instance, head.detail, head.flags, head.number, head.since, text
        )


def is_continue(op: AmfOp, detail: int) -> bool:
    """For what is looked at whatever file it is by."""
    return op.header.id == exec_id(SERVICE, Function.CONTINUE) and op.detail == detail
