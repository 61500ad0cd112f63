"""The message that the cluster membership services of different nodes exchange."""

from __future__ import annotations

from typing import Annotated, Final

from aisexec.services.base.messages import EXEC_HEADER, ExecHeader
from aisexec_ipc.layout import U32, U64, Layout, Nested
from aisexec_ipc.layouts.clm import CLM_NODE, ClmNode
from aisexec_ipc.structure import NamedTuple

SERVICE: Final = 18
NODE_INFO: Final = 0


class ClmNodeInfo(NamedTuple):
    """Describes the sender, or a corosync node, which cannot describe itself.

    `age` is the uptime of the sender's daemon in nanoseconds, or 0 for another node. `origin` is the lowest
    aisexec node id among those that came into this ring together with the described node.
    """

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    age: U64
    origin: U32
    node: Annotated[ClmNode, Nested(CLM_NODE)]


CLM_NODE_INFO = Layout(ClmNodeInfo, align=0)
