"""The limits of the client library.  Sizes are in bytes and times in seconds."""

from typing import Final

# A longer message is rejected by the sender and is not reassembled by the receiver.
MESSAGE_MAX: Final = 512 * 1024 * 1024
# The total size of one handle's incomplete fragmented messages.
REASSEMBLY_BYTES_MAX: Final = 1024 * 1024 * 1024
# The events that a handle reads and keeps while it sends long messages.  They include its own copies.
READ_AHEAD_BYTES_MAX: Final = 1024 * 1024 * 1024

# BUSY lasts until a pending join or leave is delivered, which a membership change can delay.
BUSY_RETRY: Final = 60.0
# The C library retries a fragment 100 times at 10 ms intervals.  Giving up means resending the whole message.
FRAGMENT_RETRY: Final = 1.0
RETRY_PAUSE_MIN: Final = 0.0005
RETRY_PAUSE_MAX: Final = 0.01

# A call that has timed out takes at most this much longer to find out whether the node has quorum.
QUORUM_QUERY_TIMEOUT: Final = 1.0

# The default timeout of libais.connect.  It outlasts a membership change and a restart of the daemon.
CONNECTION_TIMEOUT: Final = 30.0
# If the daemon enforces a call's timeout, a connection waits this much longer for the answer.
ANSWER_MARGIN: Final = 2.0

# The lock names that a handle keeps open for later locks.  The least recently used are closed first.
IDLE_LOCK_NAMES_MAX: Final = 128
# At that limit, a handle closes this many with one request.
LOCK_NAMES_CLOSED_AT_ONCE: Final = 16

# With prefetch=1, a job returns to its queue once its worker has waited this long for further jobs.
# The time doubles with each delivery.
JOB_RETURN_WAIT: Final = 300.0
# The first and the longest delay of a failed job, unless the program chooses a `backoff`.
BACKOFF_DEFAULT: Final = 1.0
MAX_BACKOFF_DEFAULT: Final = 60.0

# The calls of finalizers that wait for the library's thread.
POSTPONED_CALLS_MAX: Final = 100_000

# After this many events, the handle drains the socket and yields to other greenlets or tasks.
EVENTS_PER_TURN: Final = 64

# The message size of connections for locks, quorum and single numbers.  A page of the lock table fits.
SHORT_MESSAGE_SIZE: Final = 48 * 1024
# The rings of a connection's key-value store.  Longer requests and answers travel in parts.
KV_REQUEST_RING: Final = 256 * 1024
KV_ANSWER_RING: Final = 388 * 1024

# The number of random shared-memory names to try.
SHARED_MEMORY_ATTEMPTS: Final = 16

# The limit of sam.Handle.data_store.  The supervisor keeps the data in memory.
SAM_DATA_MAX: Final = 64 * 1024 * 1024

# The unread events of one watch of the key-value store, and their size.  Beyond either, the watch pauses
# until the program has read half of them, and then continues from the store's history.
KV_WATCH_EVENTS_MAX: Final = 10_000
KV_WATCH_BYTES_MAX: Final = 8 * 1024 * 1024
