"""Tells the local clients when a merge has discarded changes that this node had acknowledged.

That can happen only where both sides of a partition may write. The handles keep working.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from aisexec.services.base.service import Context
from aisexec.services.data.ckpt.merge import MergeResult
from aisexec.services.data.ckpt.responses import DISCARDED_EVENT
from aisexec.services.data.ckpt.user import Handle, User


def _identified(users: Mapping[int, User]) -> Iterator[tuple[User, Handle]]:
    return ((user, one) for user in users.values() for one in user.handles.values() if one.is_identified)


def note_acknowledged(context: Context, users: Mapping[int, User]) -> None:
    """Remember this node's last change of each checkpoint. No answer may be waiting for a merge."""
    for _, handle in _identified(users):
        if handle.checkpoint is not None and not handle.checkpoint.durable:
            handle.acknowledged = handle.checkpoint.version.get(context.nodeid, 0)


def report_discarded(context: Context, users: Mapping[int, User], result: MergeResult) -> None:
    """Send DISCARDED for each handle that a merge has moved to a copy without that change."""
    writers = [(user, handle) for user, handle in _identified(users) if handle.acknowledged]
    # The version after the merge can include the discarded changes, so the one from before it counts.
    winners = {kept.head.id: kept.head.version for kept in result.kept} if writers else {}
    for user, handle in writers:
        version = None if handle.checkpoint is None else winners.get(handle.id)
        if version is not None and version.get(context.nodeid, 0) < handle.acknowledged:
            handle.acknowledged = 0
            context.event(user.id, DISCARDED_EVENT)
