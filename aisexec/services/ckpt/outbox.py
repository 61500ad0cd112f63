"""Operations that this node has ordered: kept until they are carried out, and sent again if they are not.

An operation that is delivered while the nodes settle their checkpoints, or on one that this node has not got
whole, changes nothing anywhere.  Its program need not know.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterator, Mapping
from typing import NamedTuple

from aisexec.services.base import Context
from aisexec.services.ckpt._state import OutboxState
from aisexec.services.ckpt.messages import CKPT_OP, SERVICE, CheckpointId
from aisexec.services.ckpt.state import Version
from aisexec.services.ckpt.user import Pending
from aisexec.services.messages import exec_id
from aisexec.services.serials import next_serial
from aisexec_ipc.layouts.ckpt import CkptRequest

_pack_op = CKPT_OP.struct.pack
_FIRST_ID = exec_id(SERVICE, 0)


class Undecided(NamedTuple):
    """Carried out in a transitional configuration: whether it stays is known when the nodes have agreed."""

    pending: Pending
    serial: int
    changed: CheckpointId
    detail: int | bytes = 0
    durable: bool = False
    """It is answered when it is there for good."""
    creates: bool = False
    """The program has opened it."""

    def is_part_of(self, chosen: Mapping[CheckpointId, Version], nodeid: int) -> bool:
        """Has it had its effect?  chosen: the versions that there are from now on."""
        version = chosen.get(self.changed)
        if version is None:
            return self.pending.function == CkptRequest.CHECKPOINT_UNLINK
        return version.get(nodeid, 0) >= self.serial


SAFE = frozenset({CkptRequest.SYNCHRONIZE, CkptRequest.SYNCHRONIZE_ASYNC})
"""Operations that are carried out when all nodes have them, and so all before them."""


class Outbox(OutboxState):
    """Those of one node."""

    def __init__(self, context: Context) -> None:
        self._context = context
        self.last_serial = 0
        self.sent = {}
        self.unsent = deque()
        self.closed = True
        self.epoch = -1
        self.safe = False
        self.repeated = 0
        self.transitional = False
        self.undecided: list[Undecided] = []

    def __iter__(self) -> Iterator[Pending]:
        yield from self.sent.values()
        yield from self.unsent

    def __len__(self) -> int:
        return len(self.sent) + len(self.unsent)

    @property
    def waits_for_room(self) -> bool:
        """Something could be sent if there were room for it."""
        return bool(self.unsent) and not self.closed

    def next_serial(self) -> int:
        """See aisexec.services.serials."""
        self.last_serial = next_serial(self.last_serial, self._context.wall_time)
        return self.last_serial

    def skip_serials(self, upto: int) -> None:
        """Others know that we have used these, though our clock has been set back since."""
        self.last_serial = max(self.last_serial, upto)

    def order(self, pending: Pending) -> None:
        """Send it, now or as soon as possible."""
        if self.unsent or self.closed or not self._send(pending):
            self.unsent.append(pending)
            if not self.closed:
                self._context.want_token()

    def _send(self, pending: Pending) -> bool:
        wall_time = self._context.wall_time
        serial = self.last_serial = next_serial(self.last_serial, wall_time)
        checkpoint, request, function = pending.checkpoint, pending.request, pending.function
        creator, created = (0, 0) if checkpoint is None else checkpoint.id
        size = CKPT_OP.size + len(request)
        head = _pack_op(_FIRST_ID + function, size, creator, self.epoch, created, serial, wall_time)
        if not self._context.multicast((head, request), safe=self.safe or function in SAFE):
            return False
        self.sent[serial] = pending
        return True

    def flush(self) -> None:
        """Send what waits, as far as there is room."""
        while self.waits_for_room and self._send(self.unsent[0]):
            self.unsent.popleft()

    def carried_out(self, serial: int) -> Pending | None:
        """One of ours was delivered; None when it is none that we remember."""
        return self.sent.pop(serial, None)

    def repeat(self, pending: Pending) -> None:
        """It was delivered in vain."""
        self.repeated += 1
        self.order(pending)

    def decide(self, chosen: Mapping[CheckpointId, Version]) -> None:
        """Send again what is not in the versions that the nodes have chosen."""
        undecided, self.undecided = self.undecided, []
        for one in undecided:
            if one.is_part_of(chosen, self._context.nodeid):
                self.undecided.append(one)
            else:
                self.repeat(one.pending)

    def drop(self, pending: Pending) -> None:
        """There is nothing any more that it could be carried out on."""
        self.sent = {serial: one for serial, one in self.sent.items() if one is not pending}
        if pending in self.unsent:
            self.unsent.remove(pending)
