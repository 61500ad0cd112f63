"""Data types that the handles of all services share."""

from __future__ import annotations

import sys
from enum import IntEnum

from aisexec_ipc.structure import NamedTuple


class Dispatch(IntEnum):
    """Selects how many events `dispatch` handles and whether it waits (cs_dispatch_flags_t)."""

    ONE = 1
    ALL = 2
    BLOCKING = 3
    ONE_NONBLOCKING = 4


class RingId(NamedTuple):
    """The id of a Totem ring: its representative's node id and an increasing sequence number."""

    nodeid: int
    seq: int


# Several services export these types, so pickles name one of them.  See `set_public_module`.
Dispatch.__module__ = RingId.__module__ = "libais.cpg"
sys.modules["libais._types"] = sys.modules[__name__]
