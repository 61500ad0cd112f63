"""Seals and opens frames in batches, releasing the GIL during encryption and decryption.

This module opens only frames of verified sessions whose key is cached (`Sealer.fast_path`). It passes all
other datagrams to the `Sealer`, one by one and in order.
"""

from collections.abc import Callable

from aisexec.net.crypto import Sealer

class BatchSealer:
    """The batch interface of one `Sealer`.

    `clock` returns monotonic seconds. `open_one(datagram, sender, now)` handles a datagram outside the fast
    path and returns its frame, if any. `challenge_silent(now)` is called periodically and returns when to
    call it next.
    """

    def __init__(
        self,
        sealer: Sealer,
        clock: Callable[[], float],
        open_one: Callable[[bytes, str, float], bytes | None],
        challenge_silent: Callable[[float], float],
    ) -> None: ...
    def seal(self, frames: list[bytes], target: int) -> list[bytes]:
        """Return the frames as sealed datagrams for node `target`, or for all nodes if it is 0."""

    def open(self, datagrams: bytes, size: int, sender: str) -> list[tuple[bytes, str]]:
        """Return the frames in consecutive datagrams of `size` bytes, of which the last may be shorter."""

def is_for_one(datagram: bytes, nodeid: int) -> bool:
    """Return whether the datagram's header, which is not authenticated here, addresses `nodeid` alone."""
