"""What the cluster membership services of different nodes say to each other."""

from __future__ import annotations

from typing import Annotated, Final, NamedTuple

from aisexec.services.messages import EXEC_HEADER, ExecHeader
from aisexec_ipc.layout import U32, U64, Layout, Nested
from aisexec_ipc.layouts.clm import CLM_NODE, ClmNode

SERVICE: Final = 18
FACTS: Final = 0


class ClmFacts(NamedTuple):
    """What the sender knows of a node: of itself, or of one that runs corosync and cannot speak.

    age: nanoseconds since the sender's executive began, 0 when it speaks of another.  origin: lowest of
    our kind among those with whom the node came into this ring.
    """

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    age: U64
    origin: U32
    node: Annotated[ClmNode, Nested(CLM_NODE)]


CLM_FACTS = Layout(ClmFacts, align=0)
