"""Which worker holds which job, for `aisctl queue show`."""

from __future__ import annotations

from typing import TYPE_CHECKING, NamedTuple

from aisexec_ipc.layouts.msg import MSG_LIST_RESPONSE, MSG_NAME_REQUEST, MsgNameRequest
from aisexec_ipc.layouts.msg_work import WorkRequest, unpack_holders
from libais._common.sa_types import Name, packed_name
from libais.msg._types import MessageId

if TYPE_CHECKING:
    from libais.msg import Handle


class Holder(NamedTuple):
    """A worker that has held a job for `seconds`.  `pid` is None if its daemon does not know it."""

    node: int
    pid: int | None
    seconds: float


def holders(handle: Handle, name: Name) -> dict[MessageId, Holder]:
    """Return the holders of a queue's jobs."""
    what = "list the holders of jobs"
    request = MsgNameRequest(WorkRequest.HOLDERS, MSG_NAME_REQUEST.size, packed_name(what, name))
    response = handle._request(what, MSG_NAME_REQUEST.pack(request))
    entries = unpack_holders(response[MSG_LIST_RESPONSE.size :])
    return {
        MessageId(sender, serial): Holder(node, pid or None, milliseconds / 1000)
        for serial, sender, node, pid, milliseconds in entries
    }
