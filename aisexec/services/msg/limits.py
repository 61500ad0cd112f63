"""Limits of the message service that section msg of corosync.conf sets, and their defaults.

They are those of this node for its own programs.  What the nodes keep together must not depend on them: the
sender's are in its messages, and the rest are constants.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from aisexec.icmap import Icmap
from aisexec_ipc.layouts.msg import DATA_MAX

MSG_QUEUES_MAX: Final = 65_536
"""Queues that the nodes keep together, with those that have lost their names."""

MSG_GROUPS_MAX: Final = 65_536
"""The same of groups."""

MSG_MEMBERS_MAX: Final = 1024
"""Queues of a group."""

MSG_UNLINKED_MAX: Final = 256
"""Queues that were unlinked and are remembered, so that parts of the cluster do not bring them back."""

MSG_MOVED_MAX: Final = 256
"""Queues that have become one with another of their name and are remembered."""

MSG_REFUSED_MAX: Final = 1024
"""Messages without room that are remembered: more than are on their way when a ring breaks."""

MSG_LIVES_MAX: Final = 16
"""Lives of a node whose operations are told apart."""

MSG_UNSENT_MAX: Final = 65_536
"""Operations of this node that wait for room in the send queue ..."""

MSG_UNSENT_BYTES_MAX: Final = 64 * 1024 * 1024
"""... and their size, from which on programs are told to wait."""

MSG_PART_BYTES: Final = 32 * 1024
"""Bytes of a message in which nodes tell each other what they know, unless one thing alone is longer."""

MSG_LISTED_MAX: Final = 128
"""Queues, or members of groups, in one answer to a list."""

MSG_BROWSED_MAX: Final = 1024
"""Messages in one answer to BROWSE ..."""

MSG_BROWSED_BYTES_MAX: Final = 256 * 1024
"""... and their size, unless the first one alone is longer."""

MSG_MANY_MAX: Final = 256
"""Messages in one answer to GET_MANY ..."""

MSG_MANY_BYTES_MAX: Final = 256 * 1024
"""... and their size; a longer one is for GET."""

MSG_TRACKS_MAX: Final = 1024
"""Groups that one connection may track."""

MSG_CALLS_MAX: Final = 1024
"""Calls of one connection that wait for messages or replies."""


class Limits(NamedTuple):
    """By the names of their keys."""

    queues: int = 4096
    """In the cluster, from which on programs here create no more."""
    groups: int = 1024
    """The same of groups."""
    queues_per_group: int = 256
    message_bytes: int = DATA_MAX
    """Data of a message or reply."""
    area_bytes: int = 64_000_000
    """What a queue may have for one priority ..."""
    queue_bytes: int = 128_000_000
    """... and for all of them."""
    bytes: int = 256_000_000
    """Data of all messages in the cluster, from which on programs here send no more."""
    messages: int = 65_536
    """In one queue."""
    opens: int = 4096
    """Queues that one connection may have open."""


def read_limits(map: Icmap) -> Limits:
    """Those in force, from keys msg.* of the map."""
    return Limits(*(map.number(f"msg.{name}", value) for name, value in Limits()._asdict().items()))
