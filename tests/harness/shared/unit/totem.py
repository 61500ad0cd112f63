"""Drives Totem and its membership report by hand, without a network."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from aisexec.totem import wire
from aisexec.totem.membership_report import MembershipReport, Trigger
from aisexec.totem.settings import Settings
from aisexec.totem.stack import Totem
from aisexec.totem.types import Broadcast, Broadcasts, Configuration, RingId, Unicast

NODES = (1, 2, 3)
GROUP = b"g"
RING = RingId(1, 0x5C)


class Upper:
    """Records deliveries, and sometimes submits a reply from within one."""

    def __init__(self) -> None:
        self.totem: Totem
        self.delivered: list[bytes] = []

    def deliver(self, group: bytes, nodeid: int, message: bytes) -> None:
        self.delivered.append(message)
        if message.startswith(b"answer") and len(self.delivered) % 3 == 0:
            self.totem.submit(GROUP, [b"said " + message[:20]])

    def configuration(self, change: Configuration) -> None:
        if not change.transitional:
            self.totem.synchronised()
            self.totem.core.widen(True)

    def token_passed(self) -> None:
        self.delivered.append(b"token passed")


def sent_frames(nodeid: int, effects: Iterable[object]) -> Iterator[tuple[int, bytes]]:
    """Yield (target, frame) for each frame that a node's effects send."""
    for effect in effects:
        if isinstance(effect, Unicast):
            yield effect.nodeid, effect.frame
        frames = [effect.frame] if isinstance(effect, Broadcast) else []
        frames = effect.frames if isinstance(effect, Broadcasts) else frames
        yield from ((other, frame) for frame in frames for other in NODES if other != nodeid)


class Member:
    """One member of an operational two-node ring, driven by hand."""

    def __init__(self, settings: Settings | None = None) -> None:
        self.upper = Upper()
        self.totem = self.upper.totem = Totem(settings or Settings(), 1, 0, self.upper)
        self.core = self.totem.core
        self.core.memb, self.core.memb_set, self.core.next_hop = (1, 2), frozenset((1, 2)), 2
        self.core.waiting_trans_ack = False
        self.totem.synchronised()

    def queue(self, *sizes: int, safe: bool = False) -> None:
        for size in sizes:
            assert self.totem.submit(GROUP, [bytes(size)], safe=safe)
            self.totem.packer.flush()  # or the next one would share the last frame

    def sent(self) -> tuple[list[bytes], wire.OrfToken | None]:
        frames: list[bytes] = []
        token = None
        for effect in self.totem.take_effects():
            if isinstance(effect, Broadcasts):
                frames += effect.frames
            elif isinstance(effect, Unicast):
                token = wire.read_orf_token(effect.frame)
        return frames, token

    def token(self, number: int, seq: int = 0, **fields: Any) -> bytes:
        head = wire.header(wire.FrameType.ORF_TOKEN, 2)
        token = wire.OrfToken(head, seq, number, seq, 0, self.core.ring_id, 0, 0, 0, ())
        return token._replace(**fields).pack()


def running(*members: int) -> MembershipReport:
    """Return the report of a ring that has been synchronised since time 10."""
    report = MembershipReport()
    report.on_ring_lost(Trigger.INTERFACE, 0.0, 0.5, 9.9)
    report.on_commit(9.95)
    report.on_installed(members, (), 9.99)
    report.finish(RING, 10.0)
    return report
