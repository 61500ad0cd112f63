from aisexec.totem.core import Core

def receive(core: Core, frames: list[tuple[bytes, str]], place: int, now: float) -> int:
    """Handle (frame, sender name) pairs from index `place` on. Return the index of the first unhandled one.

    Handling stops after a token, which must be forwarded first because the whole ring waits for it. If
    deliveries are due, it also stops before any frame that can change more than the queues.

    In OPERATIONAL, consecutive messages of the current ring are stored as a batch, under the rules of
    `ring._on_mcast` and `_store_mcast`, and tokens go straight to `core.visit`. All other frames go to
    `core.on_frame`.
    """

def deliver(core: Core) -> None:
    """Deliver the messages that are due, then run the token-passed callback if it was requested."""

def holds_token(frames: list[tuple[bytes, str]]) -> bool:
    """Return whether one of the frames is a token."""
