from collections import deque

from aisexec.totem.interrupted import InterruptedMessage, Queued
from aisexec.totem.types import RingId

def number_queued(
    pending: deque[Queued],
    allowed: int,
    open_message: InterruptedMessage,
    me: int,
    seq: int,
    this_seqno: int,
    ring_id: RingId,
) -> list[bytes]:
    """Remove up to `allowed` packets from the queue and return them as numbered mcast frames.

    The first frame is numbered `seq` + 1. `this_seqno` counts this node's frames across all rings. The
    packets of a partly sent message are recorded in `open_message`. Raise ValueError for a packet without a
    header.
    """
