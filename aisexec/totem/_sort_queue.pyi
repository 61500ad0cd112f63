"""Stores a ring's frames by sequence number until every member has received them."""

from collections.abc import Sequence

class SortQueue:
    """A window of SORT_QUEUE_SIZE sequence numbers that starts at `head`.

    For each missing number, the queue also counts the token visits at which it was missing.
    """

    head: int
    """The first sequence number of the window. It may be set only while the queue is empty."""

    @property
    def frames(self) -> dict[int, bytes]:
        """A copy of the stored frames in sequence order, for tests and dumps."""

    @property
    def miss_count(self) -> int:
        """How many sequence numbers were missing at a token visit and have not arrived since."""

    def __contains__(self, seq: int) -> bool: ...
    def __len__(self) -> int: ...
    def in_range(self, seq: int) -> bool:
        """Return whether `seq` lies in the window."""

    def get(self, seq: int) -> bytes | None:
        """Return the frame numbered `seq`, or None if it is missing."""

    def add(self, seq: int, frame: bytes) -> bool:
        """Store a frame. Return False if it is a duplicate or lies outside the window."""

    def add_run(self, seq: int, frames: list[bytes]) -> None:
        """Store consecutively numbered frames, the first of which is `seq`."""

    def miss(self, seq: int) -> int:
        """Count another token visit at which `seq` was missing, and return the count."""

    def contiguous_from(self, aru: int) -> int:
        """Return the highest sequence number up to which all frames after `aru` are present."""

    def release(self, first: int, last: int) -> None:
        """Drop the frames from `first` to `last` and move the window past them."""

    def ordered(self, after: int, to: int, safe_only: bool, safe: int) -> list[bytes]:
        """Return the deliverable frames from `after` + 1 to `to`, stopping at the first gap.

        With `safe_only`, also stop before a message that requires safe delivery and is numbered above `safe`.
        """

    def take_run(
        self,
        frames: Sequence[tuple[bytes, str]],
        start: int,
        rep: int,
        ring_seq: int,
        members: frozenset[int],
        size_max: int,
        high: int,
    ) -> tuple[int, int]:
        """Store the ordinary mcast frames of a ring from frames[start] on, stopping at the first other frame.

        Return their number, duplicates included, and the new high_seq. An ordinary frame is not a recovery
        frame, has at most `size_max` bytes, and originates from a member.
        """
