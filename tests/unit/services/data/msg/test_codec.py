"""The message service's encodings, against bytes that release 1.3.4 produced."""

import pytest

from aisexec.services.base.exchange import Origin, pack_state
from aisexec.services.base.messages import EXEC_HEADER, exec_id
from aisexec.services.base.serials import Key
from aisexec.services.base.service import AnomalyError
from aisexec.services.data.msg import codec, records
from aisexec.services.data.msg import messages as m
from aisexec.services.data.msg.codec import Function
from aisexec.services.data.msg.incarnations import SerialRange
from aisexec.services.data.msg.items import HEAD, MsgStored
from aisexec.services.data.msg.queue import Opener
from aisexec_ipc.layouts.msg import MsgAttributes, MsgMessage, MsgThresholds

pytestmark = pytest.mark.tier("test")

QUEUE = Key(2, 9)
OPENER = Opener(QUEUE, 11, 12)
ATTRIBUTES = MsgAttributes((1, 2, 3, 4), 5, 1)
THRESHOLDS = MsgThresholds((4, 3, 2, 1), (1, 1, 1, 0))
ABOUT = MsgMessage(3, 4, 2, 1, 1)

OPERATIONS = [
    (
        m.Open(b"q", 9, 3, ATTRIBUTES),
        "000016000000000071000000000000000700000000000000080000000000000009000000000000000000000000000000"
        "000000000300000001000000000000007101000000000000000200000000000000030000000000000004000000000000"
        "0005000000000000000100000000000000",
    ),
    (
        m.Close(9),
        "010016000000000040000000000000000700000000000000080000000000000009000000000000000000000000000000"
        "00000000000000000000000000000000",
    ),
    (
        m.SetRetention(9, 10),
        "020016000000000040000000000000000700000000000000080000000000000009000000000000000a00000000000000"
        "00000000000000000000000000000000",
    ),
    (
        m.Unlink(b"q"),
        "030016000000000041000000000000000700000000000000080000000000000000000000000000000000000000000000"
        "0000000000000000010000000000000071",
    ),
    (
        m.SetThresholds(9, THRESHOLDS),
        "040016000000000080000000000000000700000000000000080000000000000009000000000000000000000000000000"
        "000000000000000000000000000000000400000000000000030000000000000002000000000000000100000000000000"
        "0100000000000000010000000000000001000000000000000000000000000000",
    ),
    (
        m.Purge(b"q"),
        "050016000000000041000000000000000700000000000000080000000000000000000000000000000000000000000000"
        "0000000000000000010000000000000071",
    ),
    (
        m.Expire(QUEUE, 10),
        "060016000000000040000000000000000700000000000000080000000000000009000000000000000a00000000000000"
        "02000000000000000000000000000000",
    ),
    (
        m.GroupCreate(b"g", 1),
        "070016000000000041000000000000000700000000000000080000000000000000000000000000000000000000000000"
        "0000000001000000010000000000000067",
    ),
    (
        m.GroupInsert(b"g", b"q", 9),
        "080016000000000042000000000000000700000000000000080000000000000000000000000000000000000000000000"
        "000000000900000001000100000000006771",
    ),
    (
        m.GroupRemove(b"g", b"q", 9),
        "090016000000000042000000000000000700000000000000080000000000000000000000000000000000000000000000"
        "000000000900000001000100000000006771",
    ),
    (
        m.GroupDelete(b"g"),
        "0a0016000000000041000000000000000700000000000000080000000000000000000000000000000000000000000000"
        "0000000000000000010000000000000067",
    ),
    (
        m.CancelReply(9),
        "0b0016000000000040000000000000000700000000000000080000000000000009000000000000000000000000000000"
        "00000000000000000000000000000000",
    ),
    (
        m.Complete(9),
        "0c0016000000000040000000000000000700000000000000080000000000000009000000000000000000000000000000"
        "00000000000000000000000000000000",
    ),
]
ENTRIES = [
    (
        m.AppliedEntry(2, SerialRange(1, 3), ended=True),
        "0000000008000000020000000100000003000000000000000100000000000000",
    ),
    (
        m.AppliedEntry(2, SerialRange(7, 13), ended=False),
        "000000000800000002000000000000000d000000000000000700000000000000",
    ),
    (
        m.MovedEntry(Key(3, 20), QUEUE),
        "080000000c00000003000000000000001400000000000000090000000000000002000000",
    ),
    (
        m.RefusedEntry(Key(3, 21)),
        "090000000000000003000000000000001500000000000000",
    ),
    (
        m.QueueEntry(QUEUE, b"q", ATTRIBUTES, THRESHOLDS, Key(2, 10), True, True, True, OPENER),
        "01000000a900000002000000000000000900000000000000010000000000000002000000000000000300000000000000"
        "040000000000000005000000000000000100000000000000040000000000000003000000000000000200000000000000"
        "010000000000000001000000000000000100000000000000010000000000000000000000000000000900000000000000"
        "0c00000000000000000000000000000000000000000000000a0000000000000002000000020000000b00000001030000"
        "71",
    ),
    (
        m.HeadsEntry(QUEUE, 1, HEAD.pack(7, 2, 2)),
        "02000100100000000200000000000000090000000000000007000000000000000200000002000000",
    ),
    (
        m.GroupEntry(Key(2, 11), b"g", 1, 0),
        "030001000100000002000000000000000b0000000000000067",
    ),
    (
        m.MemberEntry(Key(2, 12), QUEUE, b"g"),
        "040000000d00000002000000000000000c0000000000000009000000000000000200000067",
    ),
    (
        m.UnlinkedEntry(Key(3, 22)),
        "060000000000000003000000000000001600000000000000",
    ),
    (
        m.AwaitedEntry(6, 2, 100),
        "0500000008000000020000000000000006000000000000006400000000000000",
    ),
    (
        m.EndEntry(),
        "070000000000000000000000000000000000000000000000",
    ),
]
STORED = bytes.fromhex(
    "060000000000000008000000000000000700000000000000020000000300000004000000020000000100010000000000"
    "736869"
)
SEND = bytes.fromhex(
    "0d00160000000000540000000000000064000000000000000a0000000100000006000000000000000800000000000000"
    "070000000000000002000000030000000400000002000000010001000000000073686971"
)
REPLY = bytes.fromhex(
    "0e00160000000000530000000000000000000000000000000a0000000000000006000000000000000800000000000000"
    "0700000000000000020000000300000004000000020000000100010000000000736869"
)
TAKEN = bytes.fromhex(
    "0f0016000000000058000000000000000700000000000000040000000000000001000000000000000900000000000000"
    "00000000000000000100000000000000020000000000000003000000000000000200000000000000"
)
CONTENTS = bytes.fromhex(
    "11001600000000006b000000000000000400000000000000090000000000000005000000000000000200000001000000"
    "330000000000000006000000000000000800000000000000070000000000000002000000030000000400000002000000"
    "0100010000000000736869"
)
STATE = bytes.fromhex(
    "100016000000000038000000000000000800000000000000030000000000000005000000000000000400000000000000"
    "0200000000000000"
)
RECORD = bytes.fromhex(
    "010000000000000002000000000000000300000000000000040000000000000005000000000000000100000000000000"
    "040000000000000003000000000000000200000000000000010000000000000001000000000000000100000000000000"
    "010000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000000"
    "09000000000000000200000000000000000000000102000071"
)


@pytest.mark.parametrize(("operation", "wire"), OPERATIONS, ids=[type(one).__name__ for one, _ in OPERATIONS])
def test_control_operation_round_trips(operation: m.Operation, wire: str) -> None:
    message = codec.pack_operation(7, 8, operation)
    assert message.hex() == wire
    decoded = codec.unpack_operation(Function(EXEC_HEADER.unpack(message).id & 0xFFFF), message)
    assert (type(decoded), decoded, codec.unpack_stamp(message)) == (type(operation), operation, (7, 8))


@pytest.mark.parametrize(("entry", "wire"), ENTRIES, ids=[type(one).__name__ for one, _ in ENTRIES])
def test_snapshot_entry_round_trips(entry: m.Entry, wire: str) -> None:
    assert codec.pack_entry(entry).hex() == wire
    (decoded,) = codec.unpack_entries(bytes.fromhex(wire))
    assert (type(decoded), decoded) == (type(entry), entry)
    with pytest.raises(AnomalyError):
        list(codec.unpack_entries(bytes.fromhex(wire)[:-1]))


def test_send_round_trips() -> None:
    assert b"".join(codec.pack_send(Function.SEND, b"q", 10, 100, (6, 8, 7, 2, *ABOUT), b"shi")) == SEND
    assert codec.unpack_send(2, SEND) == m.Send(7, b"q", 1, 2, STORED, 10, 6, 100)
    with pytest.raises(AnomalyError):
        codec.unpack_send(3, SEND)


def test_reply_round_trips() -> None:
    assert b"".join(codec.pack_send(Function.REPLY, b"", 10, 0, (6, 8, 7, 2, *ABOUT), b"shi")) == REPLY
    assert codec.unpack_reply(REPLY) == m.Reply(MsgStored(6, 8, 7, 2, ABOUT, 0), b"shi")


def test_taken_round_trips() -> None:
    taken = m.Taken(7, m.Epoch(4, 1), [m.Removal(QUEUE, (0, 1, 2, 3))])
    assert codec.pack_taken(taken) == TAKEN
    decoded = codec.unpack_taken(TAKEN)
    assert decoded._replace(removals=list(decoded.removals)) == taken


def test_contents_round_trips() -> None:
    contents = m.Contents(4, [m.Content(QUEUE, 1, 5, STORED)])
    assert codec.pack_contents(contents) == CONTENTS
    decoded = codec.unpack_contents(CONTENTS)
    assert decoded._replace(contents=list(decoded.contents)) == contents


def test_state_announces_protocol_version_3() -> None:
    assert pack_state(exec_id(m.SERVICE, Function.STATE), codec.state_head(8, 5, Origin(4, 2))) == STATE
    assert codec.state_head(8, 5, Origin(4, 2)).quorate_ring == 3


def test_journal_record_round_trips() -> None:
    ((queue, _),) = records.load_queues({records.head_key(QUEUE): RECORD})
    assert (queue.name, queue.retention, queue.thresholds, queue.durable) == (b"q", 5, THRESHOLDS, True)
    assert records.pack_head(queue) == RECORD
