"""Named limits of the transports."""

from typing import Final

RECEIVE_SIZE_MAX: Final = 136192
"""The size in bytes of the longest datagram that is accepted (corosync's 384 * (8 * 2 * 22) + 1024)."""

RECEIVE_FRAMES_MAX: Final = 1024
"""Maximum number of frames read from a socket per turn, so that a flood cannot starve timers and clients."""

RECEIVE_BYTES_MAX: Final = 4 * 1048576
"""The maximum number of bytes read from a socket in one turn; about what its kernel buffer holds."""

SENDERS_KNOWN_MAX: Final = 1024
"""The size of the cache of sender addresses, enough for any cluster. A full cache is cleared."""

UDP_BUFFER_SIZE: Final = 16 * 65536
"""The socket buffer size in bytes that the udp transport requests."""

UDPU_BUFFER_SIZE: Final = 16 * RECEIVE_SIZE_MAX
"""The socket buffer size in bytes that the udpu transport requests."""

BIND_RETRIES: Final = 10
"""How many times opening the sockets is retried at start."""

BIND_PAUSE: Final = 0.1
"""The seconds before the first retry of a bind. Retry n waits n times as long."""

OWN_FRAMES_MAX: Final = 64
"""The maximum number of frames that a node has sent to itself and not yet received."""

OWN_FRAMES_PAUSE: Final = 0.001
"""Frames that a node sends to itself are received after this many seconds, unless a turn takes them earlier.

This limits the token's speed on an idle single-node ring.
"""

SEND_FAILURES_WARNED: Final = 30
"""After this many consecutive failed sends, the log warns that the node cannot form a cluster."""

PATH_PROBE_INTERVAL: Final = 60.0
"""The minimum seconds between two ICMP searches for the path MTU to the same node."""

PATH_PROBE_TIME: Final = 6.0
"""The maximum duration in seconds of an ICMP search for a path MTU."""

REPORT_INTERVAL: Final = 10.0
"""The minimum seconds between log lines about the same kind of error with the same peer."""

OTHER_KEY_MEMORY: Final = 15.0
"""The seconds after its last such packet for which the status says that a node uses another key."""

REPORT_SUBJECTS_MAX: Final = 1024
"""The (error kind, peer) pairs that the log's rate limiter tracks. Further peers share one entry per kind."""

REPLAY_WINDOW: Final = 4096
"""How far a sealed frame's counter may lag behind the highest one; more frames than one turn reads."""

KEY_FRAMES_BITS: Final = 24
"""One key seals 2 to the power of this many frames, far below the limit of AES-GCM (RFC 8446, 5.5)."""

DERIVATIONS_MAX: Final = 50
"""The maximum number of keys derived for unauthenticated frames in one DERIVATION_INTERVAL.

Each takes 20 us with OpenSSL and 200 us with pycryptodome, which a flood of forged frames must not multiply.
"""

DERIVATION_INTERVAL: Final = 0.05
"""The interval in seconds to which DERIVATIONS_MAX applies."""

CLOSED_SESSIONS_MAX: Final = 8
"""How many of a node's earlier sessions are remembered as closed. Older ones would be challenged again."""

CHALLENGE_LIFETIME: Final = 10.0
"""A challenge stays the same for this many seconds, and its answer is accepted for one more such period."""

HANDSHAKE_INTERVAL: Final = 0.02
"""The minimum seconds between two challenges, and between two answers, to the same session."""

REPEATED_AGE_MAX: Final = 0.1
"""The last broadcast is resent to a challenging node if it is at most this many seconds old."""

LATENESS_MAX: Final = 1.0
"""A frame is rejected if a later one arrived more than this many seconds ago.

The check advances in steps of this length, so the actual limit is up to twice as long.
"""

KEEPALIVE_AFTER: Final = 5.0
"""A session is challenged as a keepalive after this many seconds without a frame."""

SILENCE_MAX: Final = 15.0
"""After this many seconds without a frame, a session's frames are dropped until it answers a challenge."""

KEEPALIVE_CHECK_INTERVAL: Final = 1.0
"""The seconds between checks for silent sessions."""

TURN_WAIT: Final = 0.001
"""The seconds for which a turn blocks for the next frame while the token circulates. All other work waits."""

TURN_MAX: Final = 0.004
"""A turn that keeps receiving frames returns to the event loop after this many seconds."""
