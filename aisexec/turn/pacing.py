"""When a visit of the token waits for more of what clients are about to say.

A token that goes round with a few small messages at each visit costs nearly as much processor time as
one with many, and on a busy machine it is the clients' time that it takes: they say even less until
the next visit.  So a member whose clients send a stream, but not enough to fill the visit, keeps the
token for a moment.  It is Nagle's idea, but nobody waits for a single message: a question now and then
is no stream.

A program that sends one message after the other, each when it has seen the one before, sends the next one
just after the token has left, and waits for a whole rotation.  Its member sends its message to everybody at
once, answers, and holds the token until the next one is there (`totem._visit.send_early`), if it mostly is
there soon and nobody else on the ring has anything to send (`turn._token_hold`).
"""

from __future__ import annotations

from typing import Final

STREAM_MIN: Final = 8
STREAM_RATE: Final = 10_000.0
"""Requests taken at a visit, and how many a second since the last visit, from which on it is a stream."""

PAUSE_MAX: Final = 0.0003
PAUSES_MAX: Final = 3
"""Seconds that a visit waits at a time, and how often it does if nobody else sends: until it is full, or
clients have no more to say."""

PAUSES_OF_A_ROTATION_MAX: Final = 0.0009
"""Seconds that all members together wait at most, so that a large ring does not become slow."""

REPLY_SHARE: Final = 0.5
TALK_SHARE: Final = 1.5
"""Of the time that the token was away, which a program would have to wait: so long it has for its next
message once it has been answered, ..."""

TALK_REQUESTS_MAX: Final = 2
"""... the longer time if no more requests than these have come since the token left: who says more meanwhile
does not wait for answers, and is late if the token is."""

REPLY_MIN: Final = 0.0001
REPLY_MAX: Final = 0.0003
"""... but in seconds no less and no more than these."""

REPLY_AT_ONCE: Final = 0.000015
"""Seconds to busy-poll before the process sleeps: a program that is answered, and has a processor of its own,
replies sooner than that takes.  Each time in vain in a row doubles how often it is left out."""

REPLY_ALONE: Final = 0.00006
"""The same on a ring of one, which keeps no other node waiting: as long as it can take to be woken up."""

HOLD_SHARE: Final = 2.0
"""Of the time that the token was away: so long after its arrival next messages are waited for, ..."""

HOLD_MIN: Final = 0.001
HOLD_MAX: Final = 0.002
"""... but no sooner and no later than after so many seconds.  On a slow machine everything takes longer."""

TALK_MAX: Final = 0.001
"""Seconds that programs may go on taking back what they have just said, as who locks the same thing again and
again, before the token or the loop is served."""

ASKS_AGAIN: Final = 0.003
"""Seconds for which a program whose question needed no token is listened to while that is away."""

HOLD_ROOM: Final = 0.25
"""Share of a visit's frames that has to be left; for less it is not worth to wait."""

SINGLE_MAX: Final = 8
"""Frames before a token that can be a single message.  On a ring with stock nodes programs hear of it before
the token goes on, as they do there.  A token that is back at its sender sooner than that one's program can
have heard, and said the next thing, makes it wait for a whole rotation more."""

MISSES_MAX: Final = 10


def pause(taken: int, since: float, frames_waiting: int, visit: int, members: int) -> float:
    """Seconds to wait before the token's visit goes on, 0.0 for not at all.

    taken: requests that clients had for this visit; since: seconds from the last one; frames_waiting:
    frames made of them and of what was left; visit: frames that one visit takes; members: of the ring.
    """
    if taken < STREAM_MIN or taken < STREAM_RATE * since or frames_waiting >= visit:
        return 0.0
    return min(PAUSE_MAX, PAUSES_OF_A_ROTATION_MAX / max(1, members))
