"""Python bindings for the C ring buffer (ring.h).  Sizes are in bytes and times in milliseconds."""

from collections.abc import Sequence
from typing import Final

from aisexec_ipc._event_batch import EventBatch
from aisexec_ipc.layout import Buffer

class RingError(OSError):
    """A ring operation failed.  `errno` gives the cause."""

class RingCorrupt(RingError):
    """The peer wrote an invalid pointer, magic number, length or semaphore value."""

class RingGone(RingError):
    """The peer truncated the ring's files or removed its semaphore."""

class Ring:
    """One ring of libqb's shared-memory transport, with one writer and one reader.

    On a closed ring, every method except `close` raises ValueError.  Two threads may share a ring only if one
    writes and the other reads.  Every method raises RingCorrupt or RingGone if the peer has damaged the
    shared memory.
    """

    base: Final[str]
    closed: Final[bool]
    max_msg_size: Final[int]
    sysv: Final[bool]
    ref_count: int
    """The count is 1 after creation and 2 while connected.  A libqb client sends only while it is 2."""
    flow_level: int
    """The header's 32-bit user data.  In a request ring it holds the flow-control level."""
    payload_size_offsets: dict[int, int] | None
    """For the ids of messages that end with a payload, the offset of the 32-bit field with its size.

    `read` returns such a message as a `SplitMessage` if the payload has at least LONG_PAYLOAD bytes and the
    header has fewer.
    """

    @staticmethod
    def initialise(
        base: str, max_msg_size: int, user_data: int, header_fd: int, data_fd: int, semaphore_id: int
    ) -> Ring:
        """Initialise an empty ring in two new files.  See `ringset.create_ring`, which creates them."""

    @staticmethod
    def open(base: str, max_msg_size: int) -> Ring:
        """Open an existing ring and increment its ref_count.  Raises RingError."""

    def write(self, parts: Sequence[Buffer] | Buffer) -> bool:
        """Write up to 64 parts as one chunk and post the semaphore.  Return False if the ring is full.

        Raises RingError (EMSGSIZE) if the chunk exceeds max_msg_size.
        """

    def write_batch(self, batch: EventBatch, first: int, last: int) -> int:
        """Write as many of the batch's events first..last-1 as fit, and return their number."""

    def read(self, timeout_ms: int = 0) -> bytes | None:
        """Remove and return the next chunk, or return None on timeout.

        A timeout of 0 does not wait, and a negative one waits indefinitely.  Waiting releases the GIL.
        """

    def read_many(self, limit: int, size_limit: int = -1) -> list[bytes]:
        """Take up to `limit` available chunks, totalling at most `size_limit` bytes (-1: any)."""

    def pending(self) -> int:
        """Return the number of unread chunks."""

    def free_bytes(self) -> int:
        """Return the free space in bytes.  A chunk needs its length plus 12."""

    def close(self, *, unlink: bool = False) -> None:
        """Set ref_count to 0 and unmap the ring.  With `unlink`, also remove its files.

        A second call has no effect.  In a forked child this only unmaps, because the ring belongs to the
        parent.  Raises RingError (EBUSY) while another thread is blocked in read().
        """

class SharedMap:
    """A shared mapping of a file that its owner may truncate at any time.

    An access to a truncated part raises RingGone instead of SIGBUS.  An access outside the mapping or after
    close() raises ValueError.
    """

    size: Final[int]

    def __init__(self, fd: int, size: int) -> None: ...
    def read(self, offset: int, size: int) -> bytes: ...
    def write(self, offset: int, data: bytes) -> None: ...
    def close(self) -> None: ...

def file_sizes(base: str, max_msg_size: int) -> tuple[int, int]:
    """Return the sizes of a ring's header and data files.  Raises RingError for an invalid name or size."""

def recorded_semaphore_id(header_fd: int) -> int | None:
    """Return the System V semaphore id recorded in a ring's header file, or None if there is none."""
