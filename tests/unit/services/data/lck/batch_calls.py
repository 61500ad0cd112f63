"""Builds lock requests that carry their name, and sends them in batches."""

from __future__ import annotations

from aisexec.services.data.lck.codec import Function
from aisexec_ipc.layouts import lck
from aisexec_ipc.layouts.lck import LckMode, LckRequest
from tests.harness.shared.unit.lck import SECOND, LockClient


def ask(number: int, name: bytes, resource: int | None = None) -> bytes:
    layout = lck.LCK_LOCK_REQUEST
    fields = resource or number, number, number, 0, SECOND, LckMode.EXCLUSIVE, 0
    return layout.struct.pack(LckRequest.LOCK_ASYNC, layout.size + len(name), *fields) + name


def send(program: LockClient, *requests: bytes) -> list[Function]:
    """Send a batch, and return the messages that it has added to the send queue."""
    context = program.node.context
    before = len(context.sent)
    program.node.handlers[LckRequest.BATCH].handler(program.client, lck.pack_batch(requests))
    context.answers.clear()
    return [Function(message[0]) for message in context.sent[before:]]
