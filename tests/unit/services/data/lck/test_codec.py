"""Wire encodings of the lock service. The expected bytes were produced by release 1.3.4."""

from __future__ import annotations

import pytest

from aisexec.services.base.serials import Key
from aisexec.services.base.service import AnomalyError
from aisexec.services.data.lck import codec, messages
from aisexec.services.data.lck.table import Lock, Owner
from aisexec.services.ledger.decision import Claim

TIME = 0x0102030405060708
CASES = [
    (
        messages.Open(TIME, b"r", 9, True),
        codec.decode_open,
        "000015000000000031000000000000000807060504030201090000000000000001000000000000000100000000000000"
        "72",
    ),
    (
        messages.Close(TIME, b"r", 9),
        codec.decode_close,
        "010015000000000031000000000000000807060504030201090000000000000000000000000000000100000000000000"
        "72",
    ),
    (
        messages.LockRequest(TIME, b"r", 9, 3, 4, 5, 6, 7, 2, 130),
        codec.decode_request,
        "020015000000000059000000000000000807060504030201090000000000000000000000000000000100000000000000"
        "7203000000000000000400000000000000050000000000000006000000000000000700000002820000",
    ),
    (
        messages.Unlock(TIME, 9),
        codec.decode_unlock,
        "030015000000000030000000000000000807060504030201090000000000000000000000000000000000000000000000",
    ),
    (
        messages.Escalate(TIME, 9),
        codec.decode_escalate,
        "040015000000000030000000000000000807060504030201090000000000000000000000000000000000000000000000",
    ),
    (
        messages.ForceRelease(TIME, b"r", 2, 77),
        codec.decode_force_release,
        "05001500000000003100000000000000080706050403020100000000000000004d000000020000000100000000000000"
        "72",
    ),
    (
        messages.ExpireNode(TIME, 12, 3),
        codec.decode_expire_node,
        "0600150000000000300000000000000008070605040302010c0000000000000000000000030000000000000000000000",
    ),
    (
        messages.Leave(TIME),
        codec.decode_leave,
        "070015000000000030000000000000000807060504030201000000000000000000000000000000000000000000000000",
    ),
    (
        messages.SetClaim(TIME, 12, Claim.OWN, 5),
        codec.decode_set_claim,
        "0800150000000000300000000000000008070605040302010c0000000000000003000000050000000000000000000000",
    ),
    (
        messages.RenewLease(TIME, 99),
        codec.decode_renew_lease,
        "090015000000000030000000000000000807060504030201630000000000000000000000000000000000000000000000",
    ),
    (
        messages.Purge(TIME, b"r"),
        codec.decode_purge,
        "0a0015000000000031000000000000000807060504030201000000000000000000000000000000000100000000000000"
        "72",
    ),
    (
        messages.CheckDeadlock(TIME, 9),
        codec.decode_check_deadlock,
        "0b0015000000000030000000000000000807060504030201090000000000000000000000000000000000000000000000",
    ),
]
ENTRIES = bytes.fromhex(
    "030000000000000000000000000000000000000000000000020000000400000000000000000000000000000000000000"
    "00000000000000000000000000000000000000000000000066726565090000000000000008070605040302010b000000"
    "000000000100000001000000030000000000000004000000000000000500000000000000060000000000000007000000"
    "0202010072"
)


@pytest.mark.parametrize(("message", "decode", "wire"), CASES, ids=[type(case[0]).__name__ for case in CASES])
def test_message_has_the_released_encoding(message, decode, wire):
    assert codec.encode(message).hex() == wire
    decoded = decode(bytes.fromhex(wire))
    assert (type(decoded), decoded) == (type(message), message)


def test_state_entries_have_the_released_encoding():
    lock = Lock(Key(1, 9), Key(1, 3), Owner(1, 4, 5), 7, 2, 2, TIME, 6)
    lock.number, lock.orphan = 11, True
    entries = [messages.Entry(b"free", Key(2, 3)), messages.Entry(b"r", lock.opened, lock)]
    assert b"".join(map(codec.pack_entry, entries)) == ENTRIES
    opened, held = codec.unpack_entries(ENTRIES)
    assert opened == entries[0]
    assert all(getattr(held.lock, slot) == getattr(lock, slot) for slot in Lock.__slots__)


def test_truncated_name_is_rejected():
    with pytest.raises(AnomalyError):
        codec.decode_open(codec.encode(messages.Open(TIME, b"name", 9, True))[:-1])


def test_unknown_lock_mode_is_rejected():
    with pytest.raises(AnomalyError):
        codec.decode_request(codec.encode(messages.LockRequest(TIME, b"r", 9, 3, 4, 5, 6, 7, 99, 0)))


def test_report_of_holdings_round_trips_and_is_rejected_if_it_is_truncated():
    message = messages.Holdings(TIME, 12, ((b"r", True), (b"other", False)))
    data = codec.encode(message)
    assert data[codec.LCK_OP.size :] == b"\1\0\1r\5\0\0other"
    assert codec.decode_holdings(data) == message
    for missing in range(1, 8):
        with pytest.raises(AnomalyError):
            codec.decode_holdings(data[:-missing])


@pytest.mark.parametrize("value", [2, 4, 2**32 - 1])
def test_unknown_claim_grants_nothing(value):
    data = codec.encode(messages.SetClaim(TIME, 12, value, 5))
    assert codec.decode_set_claim(data).claim is Claim.NOTHING
