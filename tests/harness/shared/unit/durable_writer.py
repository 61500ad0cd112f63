"""What tests/unit/services/durable/test_writer.py shares with other tests."""

from aisexec.services.durable.view_change import NO_NODES, View, ViewNumber


def view(ring_seq):
    return View(ViewNumber(ring_seq, 0), frozenset({1, 2, 3}), NO_NODES, ())
