"""What tests/unit/services/data/kv/test_encodings.py shares with other tests."""

from unittest.mock import Mock

from aisexec_ipc.kv_codec import Assembler


def connected():
    """Return a context, and the list to which it adds each client's complete answers."""
    context, received, assemblers = Mock(nodeid=1), [], {}
    context.queued_bytes.return_value = 0

    def event(client, *parts):
        if answer := assemblers.setdefault(client, Assembler()).feed(b"".join(parts)):
            received.append((client, answer))

    context.event = event
    return context, received
