"""Sends answers to clients in order, over several turns of the loop and no faster than each client reads."""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass, field
from operator import attrgetter
from typing import Final

from aisexec.services.base.service import Client, Context
from aisexec_ipc.kv import STORE_BYTES_MAX, Answer, Branch, Changes, Found, Lease, Leases, Result
from aisexec_ipc.kv_codec import PART, answer_pieces, pack_answer, part_header

PART_BYTES: Final = 128 * 1024
"""The bytes of an answer in one event. A client whose ring does not hold two of them gets shorter parts."""
TURN_BYTES: Final = 256 * 1024
"""After this many bytes, the network and other clients are served."""
SHORT_RESULTS_MAX: Final = 8
"""The answer to a transaction with no more operations and no keys fits into any ring, and is sent at once."""
SMALL_KEY_BYTES: Final = 4096
"""An answer with a key and value of this size is one event in the smallest ring."""
UNSENT_MAX: Final = 100_000
"""The answers that may wait for one client. It is disconnected beyond that."""
AHEAD_BYTES: Final = 2 * 1024 * 1024
"""No more is encoded for a client while this much waits for room in its ring."""
POLL_MIN, POLL_MAX = 0.001, 0.02
"""The bounds, in seconds, of the pause between two checks whether such a client has read."""
UNREAD_TIMEOUT: Final = 30.0
"""A client is disconnected if it reads nothing for this many seconds while its answers wait."""
LAG_BYTES_MAX: Final = 256 * 1024 * 1024
"""It is also disconnected if this much was written since its oldest answer, which keeps old values alive."""
ANSWER_BYTES_MAX: Final = STORE_BYTES_MAX
"""The keys and values that one transaction reads. It has more only if it reads the same keys repeatedly."""


def keys_in(result: Result) -> int:
    """Return the number of keys, events or leases that a result keeps in memory."""
    if isinstance(result, Found):
        return len(result.entries)
    if isinstance(result, Branch):
        return sum(map(keys_in, result.results))
    match result:
        case Changes(events=items) | Lease(keys=items) | Leases(leases=items):
            return len(items)
    return 0


def bytes_in(result: Found | Branch) -> int:
    """Return the size of the keys and values in a result."""
    if isinstance(result, Branch):
        return sum(map(bytes_in, result.results))
    return sum(sum(map(len, map(attrgetter(name), result.entries))) for name in ("key", "value"))


def _is_short(result: Result) -> bool:
    """Return True for the usual result of a write or of a small transaction, which has a few dozen bytes."""
    if isinstance(result, Found):
        return not result.entries
    if isinstance(result, Branch):
        results = result.results
        return len(results) <= SHORT_RESULTS_MAX and Branch not in map(type, results) and not keys_in(result)
    return False


def _events(answer: Answer, size: int) -> Iterator[bytes]:
    unsent = bytearray()
    for piece in answer_pieces(answer):
        unsent += piece
        while len(unsent) > size:
            yield part_header(size, has_more=True) + unsent[:size]
            del unsent[:size]
    yield part_header(len(unsent), has_more=False) + unsent


@dataclass(slots=True)
class _Backlog:
    """The unsent answers of one client, each with its keys and the value of `Answers.written` at its time."""

    read_at: float
    """When the client last made room for more."""
    queued: int = 0
    """The bytes that waited for room in its ring at the last check."""
    answers: deque[tuple[Iterator[bytes], int, int]] = field(default_factory=deque)


class Answers:
    """The unsent answers of all clients. An answer holds immutable entries, so it can be encoded later."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self._part_bytes: dict[int, int] = {}
        self._unsent: dict[int, _Backlog] = {}
        self._blocked: dict[int, _Backlog] = {}
        """The clients that have to read before more is encoded for them. They are not in `_unsent`."""
        self.keys = 0
        """The keys and events in all unsent answers."""
        self.written = 0
        """The size of all writing calls so far, which the owner counts."""
        self._bytes_left = TURN_BYTES
        self._is_paused = self._is_polling = False

    def add(self, client: Client) -> None:
        """Note the ring size of a new client."""
        self._part_bytes[client.id] = min(PART_BYTES, client.event_size // 2 - PART.size)

    def send(self, client: int, answer: Answer) -> None:
        """Send an answer behind the client's earlier ones."""
        backlog = self._unsent.get(client) or self._blocked.get(client)
        if backlog is None:
            if not self._is_paused and _is_short(answer.result):
                self._context.event(client, pack_answer(answer))
                return
            if self._send_single_key(client, answer):
                return
            backlog = self._unsent[client] = _Backlog(self._context.now)
        elif len(backlog.answers) >= UNSENT_MAX:
            self._context.close(client, f"more than {UNSENT_MAX} answers of the key-value store are waiting")
            return
        keys, size = keys_in(answer.result), self._part_bytes.get(client, PART_BYTES)
        backlog.answers.append((_events(answer, size), keys, self.written))
        self.keys += keys
        self._flush()

    def _send_single_key(self, client: int, answer: Answer) -> bool:
        """Send an answer with one small key at once. Return False if it is another, or has to wait."""
        result = answer.result
        if type(result) is not Found or len(result.entries) != 1 or self._bytes_left <= SMALL_KEY_BYTES:
            return False
        (entry,) = result.entries
        if len(entry.key) + len(entry.value) > SMALL_KEY_BYTES or self._context.queued_bytes(client):
            return False
        event = pack_answer(answer)
        self._context.event(client, event)
        self._bytes_left -= len(event)
        return True

    def forget(self, client: int) -> None:
        """Drop the answers of a client that has disconnected."""
        self._part_bytes.pop(client, None)
        if backlog := self._unsent.pop(client, None) or self._blocked.pop(client, None):
            self.keys -= sum(keys for _, keys, _ in backlog.answers)

    def _flush(self) -> None:
        while self._unsent and not self._is_paused:
            client = next(iter(self._unsent))
            backlog = self._unsent.pop(client)
            if self._context.queued_bytes(client) >= AHEAD_BYTES:
                self._blocked[client] = backlog
                self._poll_later(POLL_MIN)
                continue
            event = next(backlog.answers[0][0], None)
            if event is None:
                self.keys -= backlog.answers.popleft()[1]
            else:
                self._context.event(client, event)
                self._bytes_left -= len(event)
                backlog.read_at = self._context.now
            if backlog.answers:
                self._unsent[client] = backlog  # at the end, so that the clients take turns
            if self._bytes_left <= 0:
                self._is_paused = True
                self._context.call_later(0.0, self._resume)

    def _resume(self) -> None:
        self._is_paused, self._bytes_left = False, TURN_BYTES
        self._flush()

    def _poll_later(self, pause: float) -> None:
        if not self._is_polling:
            self._is_polling = True
            self._context.call_later(pause, self._poll)

    def _poll(self) -> None:
        self._is_polling, context = False, self._context
        for client, backlog in list(self._blocked.items()):
            before, backlog.queued = backlog.queued, context.queued_bytes(client)
            if backlog.queued < before:
                backlog.read_at = context.now
            if self.written - backlog.answers[0][2] > LAG_BYTES_MAX:
                context.close(client, f"is more than {LAG_BYTES_MAX} bytes behind the key-value store")
            elif backlog.queued < AHEAD_BYTES:
                self._unsent[client] = self._blocked.pop(client)
            elif context.now - backlog.read_at > UNREAD_TIMEOUT:
                context.close(client, f"has read no answer of the key-value store for {UNREAD_TIMEOUT:g} s")
        self._flush()
        if self._blocked:
            waited = context.now - max(backlog.read_at for backlog in self._blocked.values())
            self._poll_later(min(max(waited, POLL_MIN), POLL_MAX))
