"""Decides when a token visit waits for more client requests.

Streams: a visit with a few small messages costs nearly as much CPU time as one with many. On a busy machine
that time is taken from the clients, which then send even less. A member whose clients stream messages, but
not enough to fill the visit, therefore keeps the token briefly. This is Nagle's idea, except that an
occasional single message never waits.

Streams of calls: a client of `saMsgMessageSendAsync` waits for each answer, so a pause brings only one more
request. The visit instead answers and takes such requests in turn, for as long as the pauses would last
(`Turn.gather`). The service names these requests, so the token waits for no other client in this way.

Request-reply: a client that sends each message when it has received the previous one just misses the token
and waits a whole rotation. Its node therefore multicasts and delivers the message early
(`totem._visit.send_early`) and holds the token for the next one. It does so only if that usually comes soon
and no other node has anything to send (`turn._token_hold`).

Expected messages: on a lightly loaded ring, a node that has nothing to send keeps the token if a commit waits
for its disk, or if it has just answered a client. Passing it on would cost a rotation and a HOLD CANCEL.
If the token shows that the node's own message is safe, that message is delivered first, so that the client's
next call leaves with the same token. Waits that are in vain back off, so a slow disk or client soon delays
nothing (`Turn.linger`). A wait is worth more if the rotation that it saves is long, so the limits of these
waits grow with the measured rotation.

After a commit, the other members have each sent a report of their write, so the rule for request-reply does
not apply. The node still sends one message early, such as a job's `ack`, and waits for the client's next one
within the same limits (`Turn.wait_for_second_call`).

The token does not wait for the reply to `saMsgMessageSendReceive`. A server works before it replies, and the
other nodes' calls would wait for that work.
"""

from __future__ import annotations

from typing import Final

STREAM_MIN: Final = 8
STREAM_RATE: Final = 10_000.0
"""Requests are a stream if a visit takes at least STREAM_MIN, arriving at STREAM_RATE a second or more."""

PAUSE_MAX: Final = 0.0003
PAUSES_MAX: Final = 3
"""A visit waits at most PAUSE_MAX seconds for a stream, up to PAUSES_MAX times if no other node sends."""

PAUSES_OF_A_ROTATION_MAX: Final = 0.0009
"""The maximum seconds that all members together wait in one rotation, so that a large ring stays fast."""

REPLY_SHARE: Final = 0.5
REQUEST_REPLY_SHARE: Final = 1.5
"""An answered client gets this multiple of the token's last absence to send its next message.

REQUEST_REPLY_SHARE applies up to REQUEST_REPLY_MAX requests, and REPLY_SHARE above that.
"""

REQUEST_REPLY_MAX: Final = 2
"""Clients that made more requests than this while the token was away do not wait for replies.

Holding the token only delays them, so they get the shorter REPLY_SHARE.
"""

REPLY_MIN: Final = 0.0001
REPLY_MAX: Final = 0.0003
"""The lower and upper limit in seconds of the time that a client gets to send its next message."""

REPLY_AT_ONCE: Final = 0.000015
"""The seconds to busy-poll for a request before sleeping; a client with its own CPU replies sooner than that.

Each consecutive miss doubles the number of busy-polls that are skipped.
"""

REPLY_ALONE: Final = 0.00006
"""The busy-poll time in seconds on a single-node ring, where it delays no other node: about one wake-up."""

HOLD_SHARE: Final = 2.0
"""The token is held for request-reply clients for at most this multiple of its last absence."""

HOLD_MIN: Final = 0.001
HOLD_MAX: Final = 0.002
"""The lower and upper limit, in seconds, on how long the token may be held for request-reply clients."""

ROTATION_MIN: Final = 0.005
ROTATION_MAX: Final = 0.015
"""In one rotation, all members together wait for expected messages for at most the measured rotation's time,
within these limits in seconds.

The measurement includes the other members' waits. On a LAN it stays below the lower limit even so, and waits
cannot prolong each other. The upper limit exists because a daemon does nothing else while it waits.
"""

ROTATION_GROWTH: Final = 1.1
"""The measured rotation falls at once, but grows by at most this factor at a visit.

A token that was lost, or that a busy member has delayed, says nothing about the next rotation.
"""

CLIENT_SHARE: Final = 0.3
CLIENT_WAIT: Final = CLIENT_SHARE * ROTATION_MIN
"""The token waits for a client's next message until this share of a rotation after its answer, which is
CLIENT_WAIT seconds on a LAN.

A call through the gateway needs about 0.7 ms on a slow processor. With a limit near that, the waits back off
at random, and a call then takes up to three rotations instead of one.
"""

DISK_SHARE: Final = 0.4
DISK_WAIT: Final = DISK_SHARE * ROTATION_MIN
"""The token waits for the disk until this share of a rotation after the write has begun, which is DISK_WAIT
seconds on a LAN.
"""

DISK_IN_USE: Final = 2.0
"""For this many rotations after a journal write, messages are delivered before the token is passed on.

Only the delivery shows whether they cause another write, for which the token should wait.
"""

TENTATIVE_MAX: Final = 0.001
"""The seconds for which clients may keep cancelling tentative messages, as in a loop of unlock and relock,
before the token or the event loop is served.
"""

QUERY_WINDOW: Final = 0.003
"""After a request that needed no token, the turn listens to clients for this many seconds while the token is
away.
"""

HOLD_ROOM: Final = 0.25
"""The token is held only while at least this share of the visit's frames is unused."""

SINGLE_MAX: Final = 8
"""Up to this many frames before a token count as a single message.

On a ring with corosync nodes, such a message is delivered to clients before the token is forwarded, as
corosync does. Otherwise the token could return to the sender before its client has sent the next message,
which would then wait for another rotation.
"""

MISSES_MAX: Final = 10
"""Caps the backoff: after n waits in a row without a reply, the next 2**n - 1 waits are skipped."""


def pause(taken: int, since: float, frames_waiting: int, visit: int, members: int) -> float:
    """Return the seconds that the visit should wait for more of a stream, or 0.0 to continue.

    `taken` requests arrived in the `since` seconds since the last visit. `frames_waiting` frames are queued,
    a visit can send `visit` frames, and the ring has `members` members.
    """
    if taken < STREAM_MIN or taken < STREAM_RATE * since or frames_waiting >= visit:
        return 0.0
    return min(PAUSE_MAX, PAUSES_OF_A_ROTATION_MAX / max(1, members))
