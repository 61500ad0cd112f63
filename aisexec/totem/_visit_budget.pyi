from collections.abc import Iterable

from aisexec.totem.interrupted import Queued

class VisitBudget:
    """Limits the bytes of a token visit to what the line carries in a share of the token timeout.

    The token queues behind a visit's frames, so on a narrow line a full visit would look like a lost token.
    Like TCP's slow start, the limit begins small and grows only with what the line has carried. See
    docs/protocol/totem.md 16.3.
    """

    @property
    def limit(self) -> int:
        """The bytes that one visit may send. The longest frame always fits."""
    @property
    def spent(self) -> int:
        """The bytes of the current visit, including early sends and retransmissions."""
    @property
    def spent_last_visit(self) -> int:
        """The bytes of the last complete visit."""
    @property
    def shortest_rotation(self) -> float:
        """The seconds of this ring's shortest rotation."""
    def reset(self) -> None:
        """Forget all measurements, because a new ring may include a slower line."""
    def on_rotation(self, rotation: float, timeout: float) -> None:
        """Adapt the limit to the seconds that the token took to return. `timeout` is the token timeout.

        A slow rotation after a visit within the least limit has another cause, and changes nothing.
        """
    def admits(self, size: int) -> bool:
        """Return whether the current visit may send `size` more bytes."""
    def fitting(self, queue: Iterable[Queued], allowed: int) -> int:
        """Return how many of the first `allowed` packets the current visit may still send."""
    def spend(self, size: int) -> None:
        """Record a frame of `size` bytes that the current visit sends."""
    def end_visit(self) -> None:
        """Record that the current visit is complete."""
