"""The compiled reader of group messages agrees with its plain twin, the library's complete decoder."""

import itertools

from aisexec_ipc._cpg_reader import Reader
from aisexec_ipc.layouts.cpg import DELIVER_EVENT, CpgEvent, DeliverEvent
from libais.cpg import Deliver
from libais.cpg._events import Decoder
from libais.errors import CsException


def outcome(decode, message):
    try:
        return decode(message)
    except (ValueError, CsException) as error:
        return type(error), str(error)


def test_reader_agrees_on_good_and_malformed_events():
    reader, twin = Reader(Deliver, Decoder().decode), Decoder()
    for kind, size, kept, name_size, name in itertools.product(
        [CpgEvent.DELIVER, CpgEvent.CONFCHG, 99],
        [0, 3, 4, 5, 2**32 - 1],
        [0, DELIVER_EVENT.size - 1, DELIVER_EVENT.size, None],
        [0, 2, 128, 129, 2**32 - 1],
        [b"ab", b"ac", b"\xff\0" * 64],
    ):
        head = DeliverEvent(kind, DELIVER_EVENT.size + 4, 0, name_size, name, size, 2**32 - 1, 7)
        message = (DELIVER_EVENT.pack(head) + b"da\0a")[:kept]
        assert outcome(reader.decode, message) == outcome(twin.decode, message)
