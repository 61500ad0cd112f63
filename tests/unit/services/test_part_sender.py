"""PartSender multicasts bulk data one part at a time."""

from aisexec.services.base.part_sender import PartSender
from tests.unit.services.support import StageContext


def test_next_part_is_sent_after_the_previous_is_delivered() -> None:
    context = StageContext()
    sender = PartSender(context)
    sender.enqueue(iter([[b"a", b"1"], [b"a2"]]))
    sender.enqueue(iter([[b"b1"]]))
    assert (context.sent, sender.unfinished) == ([b"a1"], 2)
    sender.send_next()  # there is room, but a part is in flight
    assert context.sent == [b"a1"]
    sender.on_delivered()
    sender.on_delivered()
    assert context.sent == [b"a1", b"a2", b"b1"]
    sender.on_delivered()
    assert (sender.unfinished, sender.bytes_sent) == (0, 6)


def test_part_without_room_is_sent_later() -> None:
    context = StageContext()
    sender = PartSender(context)
    context.room = 0
    sender.enqueue(iter([[b"a"]]))
    assert sender.waits_for_room
    assert context.token_wanted
    context.room = 1
    sender.send_next()
    assert (context.sent, sender.waits_for_room) == ([b"a"], False)


def test_pause_lasts_as_long_as_the_part_took() -> None:
    context = StageContext()
    sender = PartSender(context, pause_max=0.1)
    sender.enqueue(iter([[b"a"], [b"b"], [b"c"]]))
    context.now = 0.02
    sender.on_delivered()
    context.alarms.run(0.03)
    assert context.sent == [b"a"]
    context.alarms.run(0.04)
    assert context.sent == [b"a", b"b"]
    context.now = 5.0
    sender.on_delivered()
    context.alarms.run(5.1)
    assert context.sent == [b"a", b"b", b"c"]


def test_ring_change_drops_pending_transfers() -> None:
    context = StageContext()
    sender = PartSender(context, pause_max=0.1)
    sender.enqueue(iter([[b"a"], [b"b"]]))
    sender.on_delivered()
    sender.stop()
    sender.enqueue(iter([[b"c"]]))
    context.alarms.run(1.0)
    assert context.sent == [b"a", b"c"]
