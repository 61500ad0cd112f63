"""Group tracking: notify local clients when the members of a queue group change, or it is deleted.

If a tracked group is deleted, tracking ends, and the C callback gets SA_AIS_ERR_NOT_EXIST.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import partial

from aisexec.services.base.service import Context
from aisexec.services.data.msg.connection import Connection, Missed
from aisexec.services.data.msg.pacing import Pacer
from aisexec.services.data.msg.table import Change, Table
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
from aisexec_ipc.structure import NamedTuple

Items = Sequence[tuple[bytes, MsgChange]]
"""The items of a notification: each queue's name and how it changed."""

FLAGS = sum(Track)


class TrackedGroup(NamedTuple):
    """What clients know of a group."""

    policy: int
    queues: dict[bytes, bool]
    """Whether each member is open, by its name."""


class Tracking:
    """Handles tracking requests and sends the notifications."""

    def __init__(self, context: Context, table: Table, connections: Mapping[int, Connection]) -> None:
        self._context = context
        self._table = table
        self._connections = connections
        self._pacer = Pacer(context)
        self._number = 0

    def track(self, conn: Connection, message: bytes, name: bytes) -> None:
        """Handle a GROUP_TRACK request for the group `name`."""
        request = MSG_TRACK_REQUEST.unpack(message)
        flags, wanted = request.flags, request.flags & (Track.CHANGES | Track.CHANGES_ONLY)
        group = self._table.groups.get(name)
        self._send_missed(conn, name)  # they are older than the result of this call
        listed: Items = ()
        error = CsError.OK
        if not flags or flags & ~FLAGS or wanted == Track.CHANGES | Track.CHANGES_ONLY:
            error = CsError.BAD_FLAGS
        elif group is None:
            error = CsError.NOT_EXIST
        elif flags & Track.CURRENT:
            listed = [(queue.name, MsgChange.NO_CHANGE) for queue in group.queues]
            if not request.room:
                self._send(conn, name, group.policy, len(listed), listed)
                listed = ()
            elif request.room < len(listed):
                listed, error = (), CsError.NO_SPACE
        if wanted and error is CsError.OK:
            conn.tracks[name] = wanted
            self._table.tracked.add(name)
        members, policy = (len(group.members), group.policy) if group is not None else (0, 0)
        items = b"".join(map(_notification, listed))
        size = MSG_TRACK_RESPONSE.size + len(items)
        head = MsgTrackResponse(MsgRequest.GROUP_TRACK, size, error, len(listed), members, policy)
        self._context.respond(conn.client.id, MSG_TRACK_RESPONSE.pack(head) + items)

    def stop(self, conn: Connection, name: bytes) -> tuple[CsError, int]:
        """Stop tracking a group. Return the result and the number of the last notification sent."""
        tracked = conn.tracks.pop(name, None)
        conn.missed.pop(name, None)
        conn.deleted.pop(name, None)
        conn.behind.pop(name, None)
        self.forget_unused(name)
        return CsError.NOT_EXIST if tracked is None else CsError.OK, self._number

    def forget_unused(self, name: bytes) -> None:
        """Stop collecting a group's changes if no local client tracks it any more."""
        if not any(name in conn.tracks for conn in self._connections.values()):
            self._table.tracked.discard(name)

    def notify(self, changes: Sequence[Change]) -> None:
        """Notify the clients that track the changed groups. One that is behind gets their net changes."""
        for change in changes:
            name = change.group
            for conn in self._connections.values():
                if flags := conn.tracks.get(name):
                    queues = conn.missed[name].queues if name in conn.missed else {}
                    _combine(queues, change)
                    conn.missed[name] = Missed(flags, change, queues)
                    self._send_when_ready(conn, name)

    def _send_when_ready(self, conn: Connection, name: bytes) -> None:
        if self._pacer.has_room(conn):
            self._send_missed(conn, name)
        else:
            self._pacer.wait(conn, name, partial(self._send_missed, conn, name))

    def _send_missed(self, conn: Connection, name: bytes) -> None:
        """Send one notification for the changes of a group, changed queues first, and then its deletion."""
        conn.behind.pop(name, None)
        missed = conn.missed.pop(name, None)
        if missed is not None and missed.queues:
            flags, last, queues = missed
            listed = list(queues.items())
            if flags != Track.CHANGES_ONLY:
                listed += [(queue, MsgChange.NO_CHANGE) for queue in last.members if queue not in queues]
            self._send(conn, name, last.policy, len(last.members), listed)
        if name in conn.deleted:
            self._send(conn, name, conn.deleted.pop(name), 0, (), is_deleted=True)

    def groups(self) -> dict[bytes, TrackedGroup]:
        """Return the tracked groups by their names."""
        return {
            name: TrackedGroup(group.policy, {queue.name: queue.opener is not None for queue in group.queues})
            for name, group in self._table.groups.items()
            if name in self._table.tracked
        }

    def compare(self, before: Mapping[bytes, TrackedGroup]) -> None:
        """Notify clients of the group changes made by a merge. `before` is the result of `groups()` before
        it.
        """
        after = self.groups()
        for name, (old_policy, old) in before.items():
            policy, new = after.get(name, TrackedGroup(old_policy, {}))
            changed = [(queue, MsgChange.REMOVED) for queue in old if queue not in new]
            changed += [(queue, MsgChange.ADDED) for queue in new if queue not in old]
            changed += [
                (queue, MsgChange.STATE_CHANGED) for queue in new if queue in old and new[queue] != old[queue]
            ]
            self.notify([Change(name, policy, queue, change, list(new)) for queue, change in changed])
            if name not in after:
                self.on_group_deleted(name, policy)

    def on_group_deleted(self, name: bytes, policy: int) -> None:
        """Notify the clients that track a deleted group. A new group of the same name is not tracked."""
        for conn in self._connections.values():
            if conn.tracks.pop(name, None):
                conn.deleted[name] = policy
                self._send_when_ready(conn, name)
        self._table.tracked.discard(name)

    def _send(
        self,
        conn: Connection,
        name: bytes,
        policy: int,
        members: int,
        listed: Items,
        *,
        is_deleted: bool = False,
    ) -> None:
        self._number += 1
        items = b"".join(map(_notification, listed))
        size = MSG_GROUP_CHANGED_NOTICE.size + len(items)
        head = MsgGroupChangedNotice(
            id=MsgNotice.GROUP_DELETED if is_deleted else MsgNotice.GROUP_CHANGED,
            size=size,
            error=CsError.NOT_EXIST if is_deleted else CsError.OK,
            number=self._number,
            notification_count=len(listed),
            member_count=members,
            policy=policy,
            group=pack_name(name),
        )
        self._pacer.send(conn, MSG_GROUP_CHANGED_NOTICE.pack(head) + items)


def _combine(queues: dict[bytes, MsgChange], change: Change) -> None:
    """Add a change to the net changes, which so name only the old and the new members."""
    earlier = queues.get(change.queue)
    if earlier is MsgChange.ADDED:
        if change.change is MsgChange.REMOVED:
            del queues[change.queue]
    elif earlier is MsgChange.REMOVED:
        queues[change.queue] = MsgChange.STATE_CHANGED
    else:
        queues[change.queue] = change.change


def _notification(listed: tuple[bytes, MsgChange]) -> bytes:
    name, change = listed
    return MSG_NOTIFICATION.pack(MsgNotification(change, pack_name(name)))
