"""The messages of the durable-state service. Their encodings are in aisexec.services.durable.codec.

Besides the two types here there is LEAVE, which has no fields: its sender is shutting down cleanly. READY,
RESIGN and COPIED have only a view number.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Final

from aisexec.services.durable.states import NO_ORIGIN, CompleteStates, Contents, Origin
from aisexec.services.durable.view_change import ReplicaStatus, ViewNumber, VoterSet
from aisexec_ipc.structure import NamedTuple

SERVICE: Final = 15


class Function(IntEnum):
    """The function numbers of the messages."""

    STATUS = 0
    SAVED = 1
    LEAVE = 2
    READY = 3
    """The sender has the view's state in memory, and the ring's number on disk. See rule PROMOTE."""
    RESIGN = 4
    """The sender knows that the view leaves it out, and cannot record that. See rule RESIGN."""
    COPIED = 5
    """The sender has the view's state in memory, so a source with a bad disk may stop."""


class Status(NamedTuple):
    """The STATUS message, which a node sends in each sync and whenever its status changes."""

    replica: ReplicaStatus = ReplicaStatus()
    voters: VoterSet = VoterSet((), 0, 0)
    """The voter set in the sender's configuration."""
    time: int = 0
    """The sender's wall clock in seconds since 1970."""
    quorate: bool = False
    wanted: bool = False
    """True if the sender has durable state or needs to create some."""
    forced: bool = False
    """True if an operator has run `aisctl state go-on` on the sender.

    In a sync, it means that the operator has chosen the sender's side: see `Agreement.chosen`.
    """
    failing: bool = False
    """True if the sender cannot write its journal, or if a write hangs."""
    was_writable: bool = False
    """True if the sender's last synchronised ring ended with a view."""
    states: CompleteStates = CompleteStates()
    contents: Contents = Contents()
    """What the sender has in memory."""
    origin: Origin = NO_ORIGIN
    is_empty: bool = False
    """True if the sender's journal has a view, but nothing of any service."""


class DiskProgress(NamedTuple):
    """The SAVED message, which reports the view and the changes that the sender has written to disk."""

    number: ViewNumber
    position: int
    """Position of the last durable change on the disk."""
    complete: bool
    """True if the sender's disk holds the complete durable state, and not just the view record."""
