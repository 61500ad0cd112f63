"""The messages of the definitions service. codec.py encodes them."""

from __future__ import annotations

from typing import Final

from aisexec_ipc.structure import NamedTuple

SERVICE: Final = 14

NO_FILE: Final = bytes(32)
"""The fingerprint of definitions without any service, as on a node without amf.conf."""


class Version(NamedTuple):
    """Identifies one set of definitions in the cluster's history."""

    generation: int
    """The time at which the cluster agreed on them, in nanoseconds since 1970, or 0 if it has not.

    Each generation is higher than the one that it replaces, whatever the clocks show.
    """
    fingerprint: bytes
    """A 256-bit hash of the encoded definitions."""

    @property
    def is_removal(self) -> bool:
        """True if the cluster has agreed to have no services, which differs from merely lacking a file."""
        return self.fingerprint == NO_FILE and self.generation > 0


class Announce(NamedTuple):
    """Tells the members of a new ring which definitions the sender uses and which its amf.conf has."""

    ring_seq: int
    version: Version
    file: bytes
    """The fingerprint of the sender's amf.conf."""
    quorate: bool
    """True if the sender has quorum, and had it in its previous ring. A node that has just started has not.

    With a removal, the field says that it is confirmed: the sender does not know it merely from a state file.
    """


class Part(NamedTuple):
    """A piece of the winning definitions, for the members that lack them."""

    ring_seq: int
    data: bytes


class Vote(NamedTuple):
    """Reports the sender's amf.conf after synchronisation, and whether it may take effect."""

    ring_seq: int
    time: int
    """The sender's wall clock, from which a new generation is taken."""
    file: bytes
    is_in_favour: bool
