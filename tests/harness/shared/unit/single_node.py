"""An executive in a single-node ring that a test drives without sockets."""

from __future__ import annotations

from aisexec.node.effects import CloseClient, ExecutiveEffect, Respond
from aisexec.node.executive import Executive, ExecutiveOptions
from aisexec.totem.types import Log, Unicast
from aisexec_ipc.layouts.headers import RESPONSE_HEADER
from tests.harness.requests import Memory
from tests.harness.simulated import FAST


class SingleNode:
    """One executive in a single-node ring. Frames that it sends to itself arrive at once."""

    def __init__(self, **options: object) -> None:
        self.executive = Executive(FAST, 1, 0, ExecutiveOptions(**options), Memory())  # type: ignore[arg-type]
        self.now = 0.0
        self.effects: list[ExecutiveEffect] = []

    def start(self) -> SingleNode:
        self.executive.start(self.now)
        self.turn(until_ready=True)
        return self

    def turn(self, *, until_ready: bool = False) -> None:
        """Run a few token rotations."""
        for _ in range(60):
            effects = self.executive.take_effects()
            self.effects += effects
            frames = [e.frame for e in effects if isinstance(e, Unicast)]
            if frames:
                self.executive.receive([(frame, "self") for frame in frames], self.now)
            else:
                due = self.executive.next_timer()
                assert due is not None
                self.now = max(self.now, due)
                self.executive.handle_timer(self.now)
            if until_ready and self.executive.ready:
                break
        assert self.executive.ready

    def client(self, number: int = 1) -> int:
        self.executive.connections.open(number, "cpg", 100 + number, 0, 0)
        return number

    def request(self, client: int, message: bytes) -> None:
        assert self.executive.intake.take(client, [message], 0) == 1
        self.effects += self.executive.take_effects()

    def errors(self, client: int) -> list[int]:
        return [
            RESPONSE_HEADER.unpack(e.message).error
            for e in self.effects
            if isinstance(e, Respond) and e.client == client
        ]

    def closings(self, client: int) -> list[str]:
        return [e.reason for e in self.effects if isinstance(e, CloseClient) and e.client == client]

    def lines(self) -> list[str]:
        self.effects += self.executive.take_effects()
        return [e.text for e in self.effects if isinstance(e, Log)]
