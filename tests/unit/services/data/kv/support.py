"""Reads what the store has sent to its clients."""

from aisexec_ipc.kv_codec import Assembler


def received_answers(context, client=1):
    """Finish all slices, and return the answers that the client has got since the last call."""
    while not context.slices.is_idle:
        context.pass_time(0.001)
    events = [event for receiver, event in context.events if receiver == client]
    context.events[:] = [pair for pair in context.events if pair[0] != client]
    return [answer for answer in map(Assembler().feed, events) if answer is not None]
