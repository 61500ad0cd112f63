"""What the checkpoint services of different nodes say to each other.

An operation is a program's request as it came, behind a head that says who orders what to which
checkpoint; its function number is that of the request.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, Final, NamedTuple

from aisexec.services.messages import EXEC_HEADER, ExecHeader
from aisexec.totem.types import RingId
from aisexec.totem.wire import RING_ID
from aisexec_ipc.layout import I64, U32, U64, Layout, Nested

SERVICE: Final = 19


class Function(IntEnum):
    """Functions that are no program's request; those are below."""

    EXPIRE_SECTIONS = 32
    EXPIRE_CHECKPOINT = 33
    SYNC = 34
    FETCH_INDEX = 35
    INDEX = 36
    FETCH = 37
    DATA = 38
    COMPLETE = 39
    QUORUM = 40


class CheckpointId(NamedTuple):
    """The node that created it, and the serial number of the operation by which it did."""

    nodeid: U32
    serial: U64


def epoch_of(ring_seq: int) -> int:
    """The time between two agreements on what there is, by the ring in which the first was made.

    What was sent in another one may mean a checkpoint that is no longer what the sender means.
    """
    return ring_seq & 0x7FFFFFFF


class CkptOp(NamedTuple):
    """An operation.

    epoch: of the sender when it sent this; it counts only where all are in the same one, see epoch_of().
    serial: ever higher for the operations of a node, also when it is started again.
    time: nanoseconds since 1970 by the sender's clock.
    """

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    creator: U32
    epoch: U32
    created: U64
    serial: U64
    time: I64


class CkptSyncPart(NamedTuple):
    """A part of what a node has to say in a synchronisation, see aisexec.services.ckpt.sync.

    kind: a SyncKind; last: nothing more of that kind follows.
    """

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    ring_id: Annotated[RingId, Nested(RING_ID)]
    kind: U32
    last: U32


class CkptFetch(NamedTuple):
    """FETCH_INDEX and FETCH, which is followed by the sizes of section ids (U32) and the ids.

    Its place in the total order is the moment whose state is sent.  serial: the answer bears it, too.
    """

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    creator: U32
    epoch: U32
    created: U64
    serial: U64


class CkptAnswer(NamedTuple):
    """INDEX and DATA: part of the answer to the request of `requester` with that serial."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    creator: U32
    requester: U32
    created: U64
    serial: U64
    last: U32


class CkptQuorum(NamedTuple):
    """The sender has quorum from here on, or has not.  Not sent where nodes of version 0.1.0 are."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    epoch: U32
    quorate: U32


CKPT_OP = Layout(CkptOp, align=0)
CKPT_SYNC_PART = Layout(CkptSyncPart, align=0)
CKPT_FETCH = Layout(CkptFetch, align=0)
CKPT_ANSWER = Layout(CkptAnswer, align=0)
CKPT_QUORUM = Layout(CkptQuorum, align=0)
