"""A long message that a client has read from its ring as two objects, so that the payload needs no slice."""

from __future__ import annotations


class SplitMessage(bytes):
    """The bytes of a message up to its payload.  `layouts.calls.payload` finds the payload behind them."""

    payload: bytes
