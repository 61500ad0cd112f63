"""The message that the extended virtual synchrony services of different nodes exchange."""

from __future__ import annotations

from typing import Annotated, Final

from aisexec.services.base.messages import EXEC_HEADER, ExecHeader
from aisexec_ipc.layout import U32, Layout, Nested
from aisexec_ipc.structure import NamedTuple

SERVICE: Final = 17
MCAST: Final = 0


class EvsMcast(NamedTuple):
    """The header of an EVS multicast, followed by the group names and then the payload."""

    header: Annotated[ExecHeader, Nested(EXEC_HEADER)]
    group_count: U32


EVS_MCAST = Layout(EvsMcast, align=8)
