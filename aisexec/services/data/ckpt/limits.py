"""Limits of the checkpoint service, including those set in the ckpt section of corosync.conf.

A node enforces the configured limits on its own clients only. It applies whatever other nodes have accepted,
because all nodes hold the same checkpoints. The limits should therefore be the same on all nodes.
"""

from __future__ import annotations

from typing import Final

from aisexec.icmap import Icmap
from aisexec_ipc.layouts.ckpt import UPLOAD_BYTES_MAX
from aisexec_ipc.structure import NamedTuple

CKPT_PART_BYTES: Final = 32 * 1024
"""Maximum size of one sync or state-transfer message. Sending one takes one or two token visits."""

CKPT_FETCH_BYTES: Final = 256 * 1024
"""Maximum section data that one FETCH requests, unless a single section is larger."""

CKPT_FETCH_IDS_BYTES: Final = 8 * 1024
"""Maximum total size of the section ids in one FETCH."""

CKPT_HELD_BYTES_MAX: Final = 64 * 1024 * 1024
"""Maximum total size of the operations buffered during one fetch. If it is exceeded, the fetch restarts."""

CKPT_SECTION_BYTES_MAX: Final = 1024 * 1024 * 1024
"""Maximum size of a section, even if its checkpoint's attributes allow more."""

CKPT_UPLOADS_BYTES_MAX: Final = UPLOAD_BYTES_MAX
"""Maximum total size of the unfinished uploads of one node's clients. It is not part of ckpt.bytes."""

CKPT_ATOMIC_WRITE_BYTES_MAX: Final = 64 * 1024 * 1024
"""Maximum size of an uploaded WRITE. Unlike a create or an overwrite, it copies its data in one step."""

CKPT_PINNED_BYTES_MAX: Final = 2 * CKPT_SECTION_BYTES_MAX
"""Maximum total size of the section versions that one node keeps for several long reads."""

CKPT_IDLE_CALL_SECONDS: Final = 10
"""An upload or a long read that has made no progress for this long is dropped if another needs its room."""

CKPT_SYNC_BYTES_MAX: Final = 64 * 1024 * 1024
"""Maximum size of the digest, or of the checkpoint metadata, that one node sends in a sync."""

CKPT_HEADS_PER_VISIT: Final = 256
"""Number of checkpoints whose metadata a sync processes per token visit."""

CKPT_TOMBSTONES_MAX: Final = 256
"""Maximum number of tombstones. They keep rejoining nodes from restoring deleted checkpoints."""

CKPT_SPANS_MAX: Final = 64
"""Maximum number of one node's earlier daemons whose operations are remembered, to infer older deletions."""

CKPT_MISSING_SECONDS: Final = 30.0
"""The time with quorum for which calls wait for a plain checkpoint that only absent nodes may have."""

CKPT_MISSING_MAX: Final = 16_384
"""Maximum number of missing checkpoints that a node tells the other members of, or learns of from them."""

CKPT_CONFLICTS_LOGGED_MAX: Final = 50
"""Maximum number of merge conflicts, or of missing checkpoints, that are logged together."""

CKPT_QUEUE_MAX: Final = 256
"""Maximum number of queued requests of one connection."""

CKPT_QUEUE_BYTES_MAX: Final = 4 * 1024 * 1024
"""Maximum total size of the queued requests of one connection."""

CKPT_ITERATIONS_PER_CLIENT_MAX: Final = 64
"""Maximum number of open section iterations of one connection."""

CKPT_ITERATION_SECTIONS_MAX: Final = 4 * 1024 * 1024
"""Maximum total number of unvisited sections in all open iterations of one connection."""

CKPT_FRONT_KEYS_MAX: Final = 256
"""The number of section ids that a checkpoint remembers for FIRST_SECTION requests."""

CKPT_SECTIONS_PER_ANSWER_MAX: Final = 128
"""Maximum number of sections in one response to ITERATION_NEXT."""

CKPT_BATCH_SECTIONS_MIN: Final = 4
"""A batch of fewer sections is split, because single operations then take less CPU time."""

CKPT_FOLLOWERS_MAX: Final = 256
"""Maximum number of open checkpoints whose changes the clients of one node follow."""

CKPT_FOLLOWED_IDS_MAX: Final = 65_536
"""Maximum number of changed sections that are remembered for one follower."""

CKPT_FOLLOW_INTERVAL: Final = 0.02
"""Seconds between two reports to a follower that can wait. Without it, each write would cost a report."""


class Limits(NamedTuple):
    """The configurable limits. Each field is named after its ckpt.* key."""

    checkpoints: int = 4096
    """Local clients cannot create a checkpoint once the cluster has this many."""
    sections: int = 262_144
    """Local clients cannot create a section once all checkpoints together have this many."""
    bytes: int = 1024 * 1024 * 1024
    """Local clients cannot grow the total size of all sections beyond this."""
    opens: int = 1024
    """Maximum number of checkpoints that one connection may have open."""


def read_limits(map: Icmap) -> Limits:
    return Limits(*(map.number(f"ckpt.{name}", value) for name, value in Limits()._asdict().items()))


def read_guarantee(map: Icmap) -> bool:
    """Return True if `ckpt.guarantee` is `safe`: clients are answered only once all nodes have a change."""
    return map.text("ckpt.guarantee") != "agreed"


def read_partition(map: Icmap) -> bool:
    """Return True if `ckpt.partition` is `wait`: the changes of local clients need quorum."""
    return map.text("ckpt.partition") != "go"
