"""Planted faults in the event service, which the checkers must find: see `plans.mutations`."""

from __future__ import annotations

from typing import Any

from aisexec.services.data.evt import engine
from aisexec.services.data.evt.codec import unpack_clear
from aisexec.services.data.evt.connection import Connection
from aisexec.services.data.evt.connections import Connections
from aisexec.services.data.evt.engine import Evt
from aisexec.services.data.evt.excess import Excess
from aisexec.services.data.evt.queue import Queue, Waiting
from aisexec.services.data.evt.requests import EvtRequests
from aisexec.services.data.evt.transfer import Transfer
from aisexec_ipc.errors import CsError
from aisexec_tools.sim.plans.mutation import Mutations, Patches

MUTATIONS = Mutations("evt")
mutation = MUTATIONS.add

PLAIN_DELIVERY = (engine, "EventMessages", lambda *parts: parts[-1])
"""A patch that disables the compiled fast path, so that all events pass through the mutated code."""


@mutation("evt-twice", "subscribers get events twice", "event delivery")
def _evt_twice() -> Patches:
    append = Queue._append

    def again(self: Queue, waiting: Waiting, lane: int) -> None:
        append(self, waiting, lane)
        append(self, waiting, lane)

    return [PLAIN_DELIVERY, (Queue, "_append", again)]


@mutation("evt-last-first", "the newest events are delivered first", "event delivery")
def _evt_last_first() -> Patches:
    append = Queue._append

    def jump(self: Queue, waiting: Waiting, lane: int) -> None:
        append(self, waiting, lane)
        self.lanes[lane].rotate(1)

    return [PLAIN_DELIVERY, (Queue, "_append", jump)]


@mutation("evt-deaf", "nodes with odd ids deliver no events to their clients", "event subscribers")
def _evt_deaf() -> Patches:
    deliver = Connections.deliver

    def drop(self: Connections, *what: Any, **how: Any) -> None:
        if self._context.nodeid % 2 == 0:
            deliver(self, *what, **how)

    return [PLAIN_DELIVERY, (Connections, "deliver", drop)]


@mutation("evt-silently-dropped", "events without a response are dropped", "event subscribers")
def _evt_silently_dropped() -> Patches:
    plain_requests = engine, "EventRequests", lambda *parts: parts[-1]
    return [plain_requests, (EvtRequests, "_on_publish_silently", lambda *_: None)]


@mutation("evt-merge-untold", "subscribers are not told of a merge", "event subscribers")
def _evt_merge_untold() -> Patches:
    return [(Connections, "warn_of_partition", lambda self, keys: None)]


@mutation("evt-no-buffer", "no queue may exceed its own limits", "event subscribers")
def _evt_no_buffer() -> Patches:
    return [(Excess, "_has_stopped", lambda self, conn: True)]


@mutation("evt-overflow-untold", "subscribers are not told of an overflow", "event subscribers")
def _evt_overflow_untold() -> Patches:
    return [(Connection, "lose", lambda self, waiting: None)]


@mutation("evt-excess-stays", "a queue's excess takes the memory of other subscribers", "event subscribers")
def _evt_excess_stays() -> Patches:
    return [(Excess, "on_exceeded", lambda self, conn, size: None)]


@mutation("evt-no-transfer", "merging partitions do not exchange their retained events", "event retention")
def _evt_no_transfer() -> Patches:
    return [(Transfer, "start", lambda self: None)]


@mutation("evt-late-for-nothing", "late subscribers do not get retained events", "event subscribers",
          "event retention")  # fmt: skip
def _evt_late_for_nothing() -> Patches:
    offer = Connections.offer

    def refuse(self: Connections, channel: Any, event: Any, *, retained: bool, late: bool) -> None:
        if not late:
            offer(self, channel, event, retained=retained, late=late)

    return [(Connections, "offer", refuse)]


@mutation("evt-not-cleared", "clearing a retention time is acknowledged but not applied", "event retention")
def _evt_not_cleared() -> Patches:
    def answer(self: Evt, nodeid: int, message: bytes) -> None:
        if nodeid == self.context.nodeid:
            self._calls.done(unpack_clear(message).token, CsError.OK)

    return [(Evt, "_on_clear", answer)]


@mutation("evt-in-use-for-ever", "nodes never release channels that they no longer use", "references",
          "left behind")  # fmt: skip
def _evt_in_use_for_ever() -> Patches:
    return [(EvtRequests, "release_unused", lambda self: self._unused.clear())]
