"""Sends answers to clients in order, and spreads long ones over several turns of the loop."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from typing import Final

from aisexec.services.base.service import Context
from aisexec_ipc.kv import Answer, Branch, Changes, Found, Lease, Leases, Result
from aisexec_ipc.kv_codec import answer_pieces, part_header

PART_BYTES: Final = 128 * 1024
TURN_BYTES: Final = 256 * 1024
"""After this many bytes, the network and other clients are served."""
UNSENT_MAX: Final = 100_000
"""The answers that may wait for one client. It is disconnected beyond that."""


def keys_in(result: Result) -> int:
    """Return the number of keys, events or leases that a result keeps in memory."""
    match result:
        case Found(entries=items) | Changes(events=items) | Lease(keys=items) | Leases(leases=items):
            return len(items)
        case Branch(results=results):
            return sum(map(keys_in, results))
    return 0


def _is_short(result: Result) -> bool:
    """Return True for the usual result of a write, which has a few dozen bytes."""
    return isinstance(result, Found) and not result.entries


def _events(answer: Answer) -> Iterator[bytes]:
    unsent = bytearray()
    for piece in answer_pieces(answer):
        unsent += piece
        while len(unsent) > PART_BYTES:
            yield part_header(PART_BYTES, has_more=True) + unsent[:PART_BYTES]
            del unsent[:PART_BYTES]
    yield part_header(len(unsent), has_more=False) + unsent


class Answers:
    """The unsent answers of all clients. An answer holds immutable entries, so it can be encoded later."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._unsent: dict[int, deque[tuple[Iterator[bytes], int]]] = {}
        self.keys = 0
        """The keys and events in all unsent answers."""
        self._bytes_left = TURN_BYTES
        self._is_paused = False

    def send(self, client: int, answer: Answer) -> None:
        """Send an answer behind the client's earlier ones."""
        if not self._unsent and not self._is_paused and _is_short(answer.result):
            body = b"".join(answer_pieces(answer))
            self._context.event(client, part_header(len(body), has_more=False), body)
            return
        unsent = self._unsent.setdefault(client, deque())
        if len(unsent) >= UNSENT_MAX:
            self._context.close(client, f"more than {UNSENT_MAX} answers of the key-value store are waiting")
            return
        keys = keys_in(answer.result)
        unsent.append((_events(answer), keys))
        self.keys += keys
        self._flush()

    def forget(self, client: int) -> None:
        """Drop the answers of a client that has disconnected."""
        self.keys -= sum(keys for _, keys in self._unsent.pop(client, ()))

    def _flush(self) -> None:
        while self._unsent and not self._is_paused:
            client = next(iter(self._unsent))
            unsent = self._unsent.pop(client)
            event = next(unsent[0][0], None)
            if event is None:
                self.keys -= unsent.popleft()[1]
            else:
                self._context.event(client, event)
                self._bytes_left -= len(event)
            if unsent:
                self._unsent[client] = unsent  # at the end, so that the clients take turns
            if self._bytes_left <= 0:
                self._is_paused = True
                self._context.call_later(0.0, self._resume)

    def _resume(self) -> None:
        self._is_paused, self._bytes_left = False, TURN_BYTES
        self._flush()
