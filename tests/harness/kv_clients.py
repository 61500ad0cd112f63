"""Real clients of the key-value store that make the simulator's random calls and record what they see."""

from __future__ import annotations

import itertools
import threading
import time

from aisexec_ipc import client, kv
from aisexec_ipc.connection import IpcError
from aisexec_ipc.kv_codec import Assembler, pack_call
from aisexec_tools.sim.services.kv.calls import Call, Received
from aisexec_tools.sim.services.kv.workload import EVERYTHING, Workload
from tests.harness.inside import inside
from tests.harness.node import Node

UNDER_WAY_MAX = 2
PAUSE = 0.01
"""The seconds between two calls of a client."""


class RandomClient(threading.Thread):
    """Calls until it is stopped, and connects again whenever its daemon is gone."""

    def __init__(self, node: Node, nodeid: int, name: str) -> None:
        super().__init__(daemon=True)
        self._node, self._nodeid, self._label = node, nodeid, name
        self.calls: list[Call] = []
        self.last_write = 0.0
        """The time at which the last acknowledged put began."""
        self.stopping = threading.Event()

    def run(self) -> None:
        for attempt in itertools.count():
            if self.stopping.wait(PAUSE):
                return
            own: list[Call] = []
            try:
                with inside(self._node):
                    connection = client.connect(kv.SERVICE_NAME, timeout=1.0)
                try:
                    self._work(connection, f"{self._label}.{attempt}", own)
                finally:
                    connection.close()
            except IpcError:
                pass  # the daemon is down, paused or starting
            for call in own:
                call.abandoned = time.monotonic()
            self.calls += own

    def _work(self, connection, name: str, calls: list[Call]) -> None:
        workload, assembler, under_way, due = Workload(name), Assembler(), set(), 0.0
        first = [kv.Watch(*EVERYTHING, 0, True), kv.Range(*EVERYTHING)]
        while under_way or not self.stopping.is_set():
            if len(under_way) < UNDER_WAY_MAX and time.monotonic() >= due and not self.stopping.is_set():
                request, due = first.pop(0) if first else workload.request(), time.monotonic() + PAUSE
                calls.append(Call(self._nodeid, name, len(calls) + 1, request, time.monotonic()))
                under_way.add(len(calls))
                if isinstance(request, kv.Cancel):
                    under_way.discard(request.call)
                connection.send(pack_call(len(calls), request))
            connection.wait_event(PAUSE)
            while (event := connection.take_event()) is not None:
                if (answer := assembler.feed(event)) is not None:
                    call = calls[answer.call - 1]
                    call.answers.append(Received(time.monotonic(), answer))
                    under_way.discard(answer.call)
                    workload.on_answer(call.request, answer)
                    if isinstance(call.request, kv.Put) and call.is_done:
                        self.last_write = call.began
            connection.acknowledge()
