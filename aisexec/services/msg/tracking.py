"""Programs of this node that want to hear which queues a group has."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from aisexec.services.base import Context
from aisexec.services.msg.program import Program
from aisexec.services.msg.table import Change, Table
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.msg import (
    MSG_GROUP_CHANGED_NOTICE,
    MSG_NOTIFICATION,
    MSG_TRACK_REQUEST,
    MSG_TRACK_RESPONSE,
    MsgChange,
    MsgGroupChangedNotice,
    MsgNotice,
    MsgNotification,
    MsgRequest,
    MsgTrackResponse,
)
from aisexec_ipc.layouts.quorum import Track
from aisexec_ipc.layouts.sa import pack_name

Shown = Sequence[tuple[bytes, MsgChange]]
"""Queues by name, and what has become of them."""

FLAGS = sum(Track)


class Tracking:
    """All of them."""

    def __init__(self, context: Context, table: Table, programs: Mapping[int, Program]) -> None:
        self._context = context
        self._table = table
        self._programs = programs
        self._number = 0

    def track(self, program: Program, message: bytes, name: bytes) -> None:
        """GROUP_TRACK."""
        request = MSG_TRACK_REQUEST.unpack(message)
        flags, wanted = request.flags, request.flags & (Track.CHANGES | Track.CHANGES_ONLY)
        group = self._table.groups.get(name)
        shown: Shown = ()
        error = CsError.OK
        if not flags or flags & ~FLAGS or wanted == Track.CHANGES | Track.CHANGES_ONLY:
            error = CsError.BAD_FLAGS
        elif group is None:
            error = CsError.NOT_EXIST
        elif flags & Track.CURRENT:
            shown = [(queue.name, MsgChange.NO_CHANGE) for queue in group.queues]
            if not request.room:
                self._tell(program, name, group.policy, len(shown), shown)
                shown = ()
            elif request.room < len(shown):
                shown, error = (), CsError.NO_SPACE
        if wanted and error is CsError.OK:
            program.tracks[name] = wanted
            self._table.tracked.add(name)
        members, policy = (len(group.members), group.policy) if group is not None else (0, 0)
        items = b"".join(map(_notification, shown))
        size = MSG_TRACK_RESPONSE.size + len(items)
        head = MsgTrackResponse(MsgRequest.GROUP_TRACK, size, error, len(shown), members, policy)
        self._context.respond(program.client.id, MSG_TRACK_RESPONSE.pack(head) + items)

    def stop(self, program: Program, name: bytes) -> tuple[CsError, int]:
        """GROUP_TRACK_STOP: the number of the last notice that it is to see."""
        tracked = program.tracks.pop(name, None)
        self.forget_unused(name)
        return CsError.NOT_EXIST if tracked is None else CsError.OK, self._number

    def forget_unused(self, name: bytes) -> None:
        """A program tracks this group no more."""
        if not any(name in program.tracks for program in self._programs.values()):
            self._table.tracked.discard(name)

    def tell(self, changes: Sequence[Change]) -> None:
        """What has changed comes first; who has left is not counted any more."""
        for change in changes:
            changed = [(change.queue, change.change)]
            rest = [(name, MsgChange.NO_CHANGE) for name in change.members if name != change.queue]
            for program in self._programs.values():
                if flags := program.tracks.get(change.group):
                    shown = changed if flags == Track.CHANGES_ONLY else changed + rest
                    self._tell(program, change.group, change.policy, len(change.members), shown)

    def groups(self) -> dict[bytes, dict[bytes, bool]]:
        """Those that are tracked, with their queues, and whether these are open."""
        return {
            name: {queue.name: queue.opener is not None for queue in group.queues}
            for name, group in self._table.groups.items()
            if name in self._table.tracked
        }

    def compare(self, before: Mapping[bytes, Mapping[bytes, bool]]) -> None:
        """Nodes have met, or are gone: what has changed meanwhile."""
        after = self.groups()
        for name, old in before.items():
            new = after.get(name, {})
            policy = self._table.groups[name].policy if name in after else 0
            changed = [(queue, MsgChange.REMOVED) for queue in old if queue not in new]
            changed += [(queue, MsgChange.ADDED) for queue in new if queue not in old]
            changed += [
                (queue, MsgChange.STATE_CHANGED) for queue in new if queue in old and new[queue] != old[queue]
            ]
            self.tell([Change(name, policy, queue, change, list(new)) for queue, change in changed])
            if name not in after:
                self.group_is_gone(name)

    def group_is_gone(self, name: bytes) -> None:
        """Another one of that name will be another one."""
        for program in self._programs.values():
            program.tracks.pop(name, None)
        self._table.tracked.discard(name)

    def _tell(self, program: Program, name: bytes, policy: int, members: int, shown: Shown) -> None:
        self._number += 1
        items = b"".join(map(_notification, shown))
        size = MSG_GROUP_CHANGED_NOTICE.size + len(items)
        head = MsgGroupChangedNotice(
            id=MsgNotice.GROUP_CHANGED,
            size=size,
            error=CsError.OK,
            number=self._number,
            notification_count=len(shown),
            member_count=members,
            policy=policy,
            group=pack_name(name),
        )
        self._context.event(program.client.id, MSG_GROUP_CHANGED_NOTICE.pack(head) + items)


def _notification(shown: tuple[bytes, MsgChange]) -> bytes:
    name, change = shown
    return MSG_NOTIFICATION.pack(MsgNotification(change, pack_name(name)))
