"""Fuzzes the ledger of a running cluster with its file and its messages."""

from __future__ import annotations

import random
import re
import struct
from collections.abc import Sequence
from functools import cache, partial
from typing import TYPE_CHECKING, Final
from unittest.mock import patch

from aisexec.services.base.messages import EXEC_HEADER, ExecHeader, exec_id
from aisexec.services.ledger import codec
from aisexec.services.ledger.engine import Ledger
from aisexec.services.ledger.facts import NO_TERM, BeginTerm, Change, ConfirmOff, Hello, Status
from aisexec.services.ledger.storage import LEDGER_FILE
from tests.fuzz.hostile import Leaf, corrupt
from tests.fuzz.records import Step, join, mutation_of, steps
from tests.harness.failover import Failover
from tests.unit.services.ledger.support import (
    CHANGING,
    FIVE,
    IN_MAINTENANCE,
    MESSAGES,
    TERM,
    THREE,
    absent,
    both,
    witness,
)

if TYPE_CHECKING:
    from hypothesis.strategies import SearchStrategy

SECONDS = 20.0

MESSAGE, HELLO, RING, TIME, FILE = range(5)
"""Values of Step.what. Step.where selects a node.

That node sends a MESSAGE at once, and a HELLO after its own hello in the next ring. RING cuts it off,
and FILE restarts it with another ledger file.
"""

_NUMBER: Final = re.compile(rb"-?\d+(\.\d+)?|true|false")
_LIST: Final = re.compile(rb"\[[^][]*\]")
_NUMBERS: Final = (0, 1, 2, 3, 4, 7, 8, 77, 2**31, 2**32 - 1, 2**32, 2**63, 2**64 - 1, -1, 1e12, -1e12)


def fuzz(data: bytes) -> None:
    """Assert that no daemon fails, and that the nodes still synchronise and answer operators.

    A forged term can stop the services permanently, so they are not checked.
    """
    cluster = Failover("service web {\n run = /usr/sbin/nginx\n}\n").start()
    cluster.pass_time(0.1)
    for step in steps(data):
        _take(cluster, step)
        cluster.pass_time(0.02)
    _ask(cluster)
    cluster.heal()
    _form_ring(cluster)
    cluster.settle(cluster.nodes)
    cluster.pass_time(0.1)
    _ask(cluster)
    cluster.end()


def _ask(cluster: Failover) -> None:
    if cluster.nodes[1].executive.ready:
        cluster.why("web")
        cluster.health()


def _form_ring(cluster: Failover) -> None:
    for node in cluster.nodes.values():
        node.process.do(node.executive._force_gather)
    cluster.pass_time(0.3)


def _take(cluster: Failover, step: Step) -> None:
    node = cluster.nodes[1 + step.where % len(cluster.nodes)]
    ledger = node.executive.services[Ledger.id]
    match step.what % (FILE + 1):
        case 0:
            node.process.do(lambda: ledger.context.multicast([_adapted(ledger, step.data)], safe=True))
        case 1:
            process, extra = ledger.sync_process, lambda: [_adapted(ledger, step.data)]
            send = ledger.context.multicast
            with patch.object(ledger, "sync_process", lambda: process() and send(extra())):
                _form_ring(cluster)
        case 2:
            cluster.partition([node.nodeid], sorted(cluster.nodes.keys() - {node.nodeid}))
            cluster.pass_time(2.5)
        case 3:
            cluster.pass_time(3.0)
        case _:
            node.end("crash")
            node.disk.store(LEDGER_FILE, step.data)
            node.start()
            cluster.pass_time(0.5)


def _adapted(ledger: Ledger, data: bytes) -> bytes:
    """Return a message of the ledger in which the seeds' ring and term stand for the current ones."""
    body, term = data[EXEC_HEADER.size :], ledger.facts.memory.term
    if body[:8] == struct.pack("<Q", TERM.ring_seq):
        body = struct.pack("<Q", ledger.facts.ring.seq) + body[8:]
    body = body.replace(b"[%d,%d]" % TERM, b"[%d,%d]" % term)
    header = ExecHeader(exec_id(Ledger.id, codec.FUNCTION), EXEC_HEADER.size + len(body))
    return EXEC_HEADER.pack(header) + body


@cache
def seeds() -> Sequence[bytes]:
    """Return sessions with each message and each file."""
    encode = partial(codec.encode, TERM.ring_seq)
    memory = witness(THREE, absent(3), absent(4), charters=both(THREE, FIVE))
    plausible = BeginTerm(memory, TERM), Change(both(THREE)), ConfirmOff(NO_TERM, 3), Status(FIVE, 5)
    new = [encode(one) for one in (*MESSAGES, *plausible)]
    hellos = [encode(MESSAGES[0]), encode(Hello(Status(THREE), memory, 0))]
    files = IN_MAINTENANCE, codec.encode_file(CHANGING, {2: 5000}), codec.encode_file(both(THREE), {3: 10})
    lost = Step(RING, 2, b"")
    sessions = [
        *([lost, Step(MESSAGE, 0, one)] for one in new),
        *([Step(HELLO, 1, one), lost, Step(TIME, 0, b"")] for one in hellos),
        *([Step(FILE, 0, one), lost] for one in files),
    ]
    return [join(session) for session in sessions]


def _fields(step: Step) -> Sequence[Leaf]:
    """Return the 32-bit words of a binary message."""
    return [Leaf(at, "I", 4) for at in range(0, min(len(step.data), 160) - 3, 4)]


def _damaged_json(data: bytes, rng: random.Random) -> bytes:
    """Change a number, a flag or a list, so that the text most often still has its type."""
    found = list((_LIST if rng.randrange(6) == 0 else _NUMBER).finditer(data))
    if not found:
        return corrupt(data, [Leaf(0, "s", len(data))], rng)
    one = rng.choice(found)
    other = {b"true": b"false", b"false": b"true"}.get(one[0], b"%r" % rng.choice(_NUMBERS))
    return data[: one.start()] + (b"[]" if one.re is _LIST else other) + data[one.end() :]


def mutate(data: bytes, rng: random.Random) -> bytes:
    """Mutate a value in a message or file, or the order of the steps."""
    parts = list(steps(data))
    with_json = [index for index, step in enumerate(parts) if step.data.rstrip().endswith((b"]", b"}"))]
    if not with_json or rng.randrange(3) == 0:
        return mutation_of(_fields, seeds())(data, rng)
    index = rng.choice(with_json)
    parts[index] = parts[index]._replace(data=_damaged_json(parts[index].data, rng))
    return join(parts)


def inputs() -> SearchStrategy[bytes]:
    """Return a strategy for corrupted seed sessions."""
    from tests.fuzz.strategies import damaged

    return damaged(seeds(), mutate)
