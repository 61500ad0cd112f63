from aisexec.totem.core import Core

def token_arrived(core: Core, frame: bytes, sender: str) -> bool:
    """Process one token visit in OPERATIONAL or RECOVERY.

    Return False, changing only counters, if the token is not the next one of the current ring. Raise
    ValueError if the frame is not a token.
    """

def may_wait_with(core: Core, frame: bytes) -> bool:
    """Return whether `frame` is the next token of a lightly loaded ring that parks it and lacks nothing."""

def note_rotation(core: Core, frame: bytes) -> None:
    """Make the messages deliverable that the token in `frame` shows to be safe, ahead of its visit.

    Do nothing unless `frame` is the next token of an operational ring.
    """

def send_early(core: Core, frame: bytes, reserve: int, only_agreed: bool = False, tolerated: int = 0) -> bool:
    """Number and multicast all queued packets while the token in `frame` is delayed for more messages.

    The caller must then run the visit with the same frame; the packets sent here count as part of it. Return
    False and send nothing if the queue is empty, the visit would have room for fewer than `reserve` more
    frames, messages are missing, or other members had more than `tolerated` frames in the last rotation.

    With `only_agreed`, also send nothing if the first packet is safe.
    """

def reclaim_token(core: Core) -> bool:
    """Reclaim the token that this node holds on an idle ring, because a message is about to be queued.

    The token is sent to this node as if it had completed a rotation. That is safe because a member with
    something to send would have requested it. Return False and do nothing if another node holds the token or
    a member is still missing messages.
    """
