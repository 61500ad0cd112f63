"""Named limits of the protocol (totemsrp and totempg of corosync 3.1)."""

from typing import Final

PROCESSOR_COUNT_MAX: Final = 384
"""The maximum number of ring members, and of entries in any membership list on the wire."""

FRAME_SIZE_MAX: Final = 65536
"""The size in bytes of the longest mcast frame that a node stores. corosync aborts on a longer one."""

OVERSIZED_FRAMES_MAX: Final = 1024
"""Once a sort queue holds this many frames, frames longer than the local netmtu allows are dropped."""

VIEW_SIZE_MIN: Final = 32 * 1024
"""A piece of at least this size is passed on as a view of its message or frame. A shorter one is copied."""

UNJOINED_SIZE_MIN: Final = 256 * 1024
"""A message of at least this size is offered to its receiver as the pieces in its frames. Events that consist
of such pieces leave the compiled turn, which costs more than it would to copy a shorter message.
"""

WIDE_VISITS: Final = 3
"""The rotation window grows by this many messages per message that a visit grows (Settings.widest_visit)."""

WIDE_ROTATION: Final = 0.002
"""Visits shrink again when a rotation takes more seconds than this per member, because a node with a single
message has to wait for a whole rotation.
"""

VISIT_BYTES_MIN: Final = FRAME_SIZE_MAX
"""A token visit may send this many bytes on any line, so that every frame fits."""

VISIT_TIME_SHARE: Final = 1 / 6
"""A visit may delay the token by this share of the time that an idle rotation leaves of the token timeout.
The rest is for members that begin to send in the same rotation.
"""

VISIT_STEP: Final = 2
"""A new limit for the bytes of a visit is within this factor of what the last visit sent."""

RESEND_ROTATIONS: Final = 4
"""On a busy ring, the token is retransmitted after this many rotation times."""

RESEND_MIN: Final = 0.005
"""The minimum token retransmission timeout in seconds. It allows for a member that waits for a CPU."""

RESEND_OVERDUE: Final = 0.25
"""The longest pause in seconds between two retransmissions of a token, if all members run aisexec.
After a short network outage, the ring is stalled until the next retransmission.
"""

RESEND_FORMING: Final = 0.02
"""The longest token retransmission timeout in seconds while a ring forms and begins to renew leases.
With a doubling timeout, one lossy node would delay the renewal until the others' services stop.
"""

RETRANSMIT_ENTRIES_MAX: Final = 30
"""The maximum number of entries in a token's retransmit list."""

SORT_QUEUE_SIZE: Final = 16384
"""The maximum span of sequence numbers from the oldest unreleased message to the newest."""

RECOVERY_QUEUE_SIZE: Final = 16384
"""The maximum number of old-ring messages that a member resends in one recovery."""

SEND_QUEUE_BYTES: Final = 4 * 1048576
"""The capacity of the send queue in bytes. Its number of slots is this divided by the net MTU."""

MESSAGE_SIZE_MAX: Final = 1048576
"""The size in bytes of the largest message that an application may submit in one piece."""

ASSEMBLY_SIZE_MAX: Final = MESSAGE_SIZE_MAX + 65536
"""The maximum size in bytes of a reassembled message. corosync aborts on a larger one."""

EXECUTIVE_MESSAGE_MAX: Final = MESSAGE_SIZE_MAX + 1024
"""The size in bytes of the longest message that may be submitted: MESSAGE_SIZE_MAX plus headers.

corosync aborts on messages near ASSEMBLY_SIZE_MAX.
"""

FRAME_OVERHEAD: Final = 24
"""The bytes of each frame that count as overhead when checking for space in the send queue."""

GROUP_ROOM: Final = 16
"""The bytes reserved for a message's group name when checking for space in the send queue."""

OWN_MESSAGES_MAX: Final = 64
"""A single-node ring delivers at most this many messages per turn without the token; the rest wait for it."""

LOOPBACK_ROUNDS_MAX: Final = 64
"""Loopback messages may trigger new ones this many times in a row. After that the new ones wait for the
token, so that the event loop keeps running.
"""

RING_SEQ_STEP: Final = 4
"""A new ring's sequence number is the highest one seen plus this."""

OWN_FRAMES_MAX: Final = 1024
"""The maximum number of its own JOIN and HOLD CANCEL frames that a node queues for itself in one turn."""

ANOMALY_SENDERS_MAX: Final = 1024
"""The maximum number of (kind, sender) pairs that the rate limiter for dropped frames tracks."""

ANOMALY_LOG_INTERVAL: Final = 10.0
"""The minimum seconds between log lines about the same kind of bad frame from the same sender."""

RETRANSMIT_LOG_INTERVAL: Final = 1.0
"""The minimum seconds between "Retransmit List" log lines."""

SAFE_FRAME_SIZE: Final = 512
"""A frame of at most this many bytes fits in one packet on any network."""

GROUPS_MAX: Final = 32
"""The maximum number of group names in front of one message. corosync sends one."""

RING_SEQ_JUMP_MAX: Final = 1 << 32
"""The most by which a received ring sequence number may exceed the highest one seen so far."""

RING_SEQ_BEGIN_MAX: Final = 1 << 30
"""A node without a stored ring id starts at a random sequence number up to this, so that it does not reuse an
id from before it lost its state. Numbers must stay within 32 bits: DLM keeps only that many, and hangs
beyond.
"""

RING_SEQ_GAP: Final = 1 << 16
"""If the highest ring sequence number seen exceeds this node's own by more than this, the node may have lost
its state and restarted its count (RING_SEQ_BEGIN_MAX).
"""

RING_SEQ_SKIP: Final = 1 << 12
"""After a RING_SEQ_GAP, a node skips this many ring sequence numbers, plus up to eight times as many. It may
have assigned them to rings that the current members never saw.
"""

RING_SEQ_MAX: Final = 1 << 62
"""Ring sequence numbers above this are rejected, because a forged one would leave no room to count on."""

# Partial connectivity.

CLIQUE_SEARCH_STEPS: Final = 2000
"""The maximum number of branches that the clique search explores in one component of the conflict graph."""

CONSENSUS_FAILURES_MAX: Final = 3
"""Broken links are suspected after this many consensus timeouts with the same reachable node.

A plain partition can cause two: one when it starts, and one if it heals while both sides are still gathering
and list each other as failed.
"""

LOST_ATTEMPTS_MAX: Final = 4
"""Broken links are suspected after this many lost commit or recovery tokens with no lasting ring between."""

UNHEARD_MAX: Final = 3
"""Broken links are suspected after this many rings without a node that others name but we never hear."""

SHORT_RINGS_MAX: Final = 4
"""Broken links are suspected after this many short-lived rings ended by the same reachable non-member."""

BROKEN_PAIRS_MAX: Final = 64
"""The maximum number of broken link directions that the statistics list."""

BROKEN_PAIRS_FOUND_MAX: Final = 1024
"""The maximum number of broken link directions that one probe round records."""

UNANSWERED_MAX: Final = 3
"""A node that sends frames but answers none of this many consecutive probe rounds counts as unreachable."""

BROKEN_PAIRS_LOGGED: Final = 8
"""The maximum number of broken links that one log line names."""

BROKEN_PAIR_LOG_INTERVAL: Final = 600.0
"""The minimum seconds between log lines about the same broken link direction."""

BACKOFF_LEVEL_MAX: Final = 6
"""The back-off of an excluded node is doubled at most this many times."""

PROBE_ROUNDS_MAX: Final = 36
"""Probing is suspended after this many probe rounds within the duration of twenty failed attempts."""

DISAGREEMENTS_MAX: Final = 12
"""A node that has disagreed with this many choices of members in one probe round is no longer chosen."""

RETRANSMIT_REPORT_INTERVAL: Final = 10.0
"""The seconds between retransmission reports. The first report comes after RETRANSMIT_LOG_INTERVAL."""

STALL_TIME: Final = 3.0
STALL_REQUESTS: Final = 10
"""Delivery is stalled once a member has lacked one message for STALL_TIME seconds, and has requested it this
often. The time excludes a fast ring that loses many packets, and the count excludes a slow ring.
"""

RETRANSMITTED_KEPT: Final = 256
"""A node remembers this many received retransmissions, as evidence that their sender's line works."""

RETRANSMIT_REPORT_SEQS_MAX: Final = 256
"""The maximum number of distinct messages that a retransmission report counts."""

LEARNED_NODES_MAX: Final = 1024
"""The most nodes whose addresses and sessions a node without a nodelist keeps. Further nodes cannot join."""
