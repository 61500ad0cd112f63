"""The form in which a service tells a shutdown which members have its data."""

from __future__ import annotations

from collections.abc import Set

from aisexec_ipc.structure import NamedTuple


class Replicas(NamedTuple):
    """The distribution of some replicated data over the ring."""

    name: str
    """The kind of data, for the log."""
    holders: Set[int]
    """The members that have the data."""
    receivers: Set[int]
    """The members that will get the data if a holder stays in the ring."""
