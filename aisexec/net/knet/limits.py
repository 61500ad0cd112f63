"""Named limits of the knet transport."""

from typing import Final

LINKS_MAX: Final = 8
"""The maximum number of links between two nodes."""

PIECES_MAX: Final = 255
"""The maximum number of fragments of a received frame."""

PIECES_SENT_MAX: Final = 254
"""The maximum number of fragments of a sent frame, which is what libknet 1.35 accepts."""

FRAME_BYTES_MAX: Final = 65536
"""The maximum size in bytes of a frame after reassembly and decompression."""

JOINS_MAX: Final = 32
"""The maximum number of one node's frames in reassembly at once. Beyond it the stalest is dropped."""

WINDOW: Final = 4096
"""Duplicates are detected among this many of a node's most recent frames."""

PING_EVERY_FRAMES: Final = 8191
"""All nodes get an extra ping after this many frames, so that they can track the sequence numbers."""

KEPT_BYTES_MAX: Final = 8 * 1048576
"""The memory for retransmitted frames and their datagrams. A token's 30 requests need about half of it."""

KEPT_AGE_MAX: Final = WINDOW // 2
"""Kept datagrams expire after this many later frames, well before they would restart a receiver's window."""

REPEATS_FIRST: Final = 4
"""A frame's first retransmissions that share a sequence number. The count doubles with each new number."""

REPEATS_MAX: Final = 128
"""The maximum number of retransmissions of a frame that share a sequence number."""

UNREAD_MAX: Final = 256
"""The maximum number of undecryptable packets that are kept in case their key is about to be loaded."""

SOCKET_BUFFER: Final = 8 * 1048576
"""The socket buffer size in bytes. A token visit may bring 17 frames of 64 kB, and a rotation 50."""

TIMER_SLACK: Final = 0.02
"""The timer may fire up to this many seconds early, so that it need not be re-armed for every pong."""
