"""The replicated state machine of the message service. It applies operations and answers local clients."""

from __future__ import annotations

from aisexec.services.base.serials import Key
from aisexec.services.base.service import Context
from aisexec.services.data.msg import messages as m
from aisexec.services.data.msg.capacity import Capacity
from aisexec.services.data.msg.expiry import Expiry
from aisexec.services.data.msg.items import MSG_STORED
from aisexec.services.data.msg.queue import WORK_QUEUE, Queue
from aisexec.services.data.msg.requests import Requests
from aisexec.services.data.msg.table import AwaitedReply, Table
from aisexec.services.data.msg.transfer import Transfer
from aisexec.services.data.msg.work.messages import WorkMessage
from aisexec.services.data.msg.work.replica import Replica
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts.msg import MsgOpenFlag


class Operations:
    """Applies operations to this node's table.

    A change to the table may depend only on the operation and on replicated state. A client whose operation
    has changed a durable queue is answered when the change is committed.
    """

    def __init__(
        self,
        context: Context,
        table: Table,
        calls: Requests,
        expiry: Expiry,
        transfer: Transfer,
        capacity: Capacity,
        work: Replica,
    ) -> None:
        self._context = context
        self._table = table
        self._calls = calls
        self._results = calls.results
        self._persistence = calls.persistence
        self._expiry = expiry
        self._transfer = transfer
        self.capacity = capacity
        self._work = work

    # Control operations.

    def apply(self, key: Key, time: int, operation: m.Operation) -> None:
        """Apply a control operation. `key` identifies it, and `time` is its sender's wall-clock time."""
        table, changes = self._table, self._changes
        error, purged = CsError.OK, 0
        match operation:
            case m.Open():
                error = self._open(key, time, operation)
            case m.Close(open_serial):
                if queue := table.close(Key(key.nodeid, open_serial), time, self._context.now):
                    self._expiry.watch(queue)
                    self._work.delays.watch(queue.name)
            case m.SetRetention() | m.SetThresholds():
                error = self._configure(key.nodeid, operation)
            case m.Unlink() | m.Purge():
                error, purged = self._unlink_or_purge(operation)
            case m.Expire():
                self._expire(operation)
            case m.GroupCreate(name, policy):
                error = table.create_group(name, key, policy)
            case m.GroupInsert(group, member, members_max):
                error = table.insert(group, member, key, members_max)
            case m.GroupRemove():
                error = self._remove_member(operation)
            case m.GroupDelete(name):
                error = self._delete_group(name)
            case m.CancelReply(sender_id):
                if table.awaited.pop(sender_id, None) is not None and key.nodeid == self._context.nodeid:
                    self._calls.reply_waits.end(sender_id, CsError.TIMEOUT)
        self._notify()
        if key.nodeid != self._context.nodeid or isinstance(operation, m.Expire | m.CancelReply):
            return

        def answer(lost: bool) -> None:
            self._results.done(key.serial, CsError.TIMEOUT if lost else error, purged)

        if self._persistence is None or self._persistence.changes == changes:
            answer(False)
        else:
            self._persistence.wait(key.serial, answer)

    def _open(self, key: Key, time: int, operation: m.Open) -> CsError:
        name, pid, flags, attributes = operation
        durable, known = flags & MsgOpenFlag.DURABLE, self._table.names.get(name)
        if self.is_blocked(known) or (durable and not self._may_become_durable(known)):
            return CsError.TRY_AGAIN
        error, queue = self._table.open(name, key, attributes, flags, pid, time)
        if queue is not None and durable and (not queue.durable or flags & MsgOpenFlag.EMPTY):
            queue.durable = self._table.has_durable = True
            self._changed(queue)
        return error

    def _may_become_durable(self, queue: Queue | None) -> bool:
        """Return True if `queue` may be opened as durable now. `queue` is None if it does not exist yet.

        A non-durable queue cannot become durable while any member lacks message contents. That member has
        already reported its journal as complete, and could not write the missing messages.
        """
        if self._persistence is None:
            return True
        is_volatile = queue is not None and not queue.durable
        return self._persistence.is_writable and not (is_volatile and self._transfer.lacking)

    def _configure(self, nodeid: int, operation: m.SetRetention | m.SetThresholds) -> CsError:
        queue = self._table.opened.get(Key(nodeid, operation.open_serial))
        if queue is None:
            return CsError.BAD_HANDLE
        if isinstance(operation, m.SetRetention) and (queue.persistent or not queue.linked):
            return CsError.BAD_OPERATION
        if self.is_blocked(queue):
            return CsError.TRY_AGAIN
        if isinstance(operation, m.SetRetention):
            queue.retention = operation.retention
        else:
            self._table.set_thresholds(queue, operation.thresholds)
        self._changed(queue)
        return CsError.OK

    def _unlink_or_purge(self, operation: m.Unlink | m.Purge) -> tuple[CsError, int]:
        queue, purged = self._table.names.get(operation.name), 0
        if queue is None:
            return CsError.NOT_EXIST, 0
        if self.is_blocked(queue):
            return CsError.TRY_AGAIN, 0
        if isinstance(operation, m.Unlink):
            self._table.unlink(queue)
        else:
            purged = self._table.purge(queue)
        self._work.delays.forget(operation.name)
        self._changed(queue)
        return CsError.OK, purged

    def _expire(self, operation: m.Expire) -> None:
        queue = self._table.queues.get(operation.queue)
        if queue is None or self.is_blocked(queue):
            return
        if queue.is_kept_by_messages:  # a message can arrive while the expiry is in flight
            return
        if queue.linked and queue.opener is None and queue.close_time == operation.close_time:
            self._table.expire(queue)
            self._changed(queue)

    def _remove_member(self, operation: m.GroupRemove) -> CsError:
        group, queue = self._table.groups.get(operation.group), self._table.names.get(operation.queue)
        if group is None or queue is None or queue.key not in group.members:
            return CsError.NOT_EXIST
        self._table.remove(group, queue)
        return CsError.OK

    def _delete_group(self, name: bytes) -> CsError:
        group = self._table.groups.get(name)
        error = self._table.delete_group(name)
        if group is not None:
            self._notify()
            self._calls.tracking.on_group_deleted(name, group.policy)
        return error

    # Messages.

    def on_send(self, nodeid: int, send: m.Send) -> None:
        """Append a message to its destination, and wake the local readers."""
        serial, destination, priority, size, stored, messages_max, sender_id, reply_room = send
        table, done, key = self._table, self._results.done, Key(nodeid, serial)
        table.record(nodeid, serial)
        persistence = self._persistence if table.has_durable else None
        changes = 0 if persistence is None else persistence.changes
        if persistence is not None and not persistence.is_writable and table.is_durable(destination):
            if nodeid == self._context.nodeid:
                done(serial, CsError.TRY_AGAIN)
            return
        error, queues = table.send(destination, key, priority, stored, size, messages_max)
        if error is CsError.QUEUE_FULL:
            table.refuse(key)
        if sender_id and queues:
            table.awaited[sender_id] = AwaitedReply(nodeid, reply_room)
        for queue in queues:
            if queue.durable:
                self._changed(queue)
            self._calls.reading.arrived(queue)
            if queue.flags & WORK_QUEUE:
                self._work.dispatch(queue.name)
        if table.crossed:
            self._notify()
        if nodeid == self._context.nodeid:
            if persistence is None or changes == persistence.changes:
                done(serial, error)
            else:
                persistence.wait(serial, lambda lost: done(serial, CsError.TIMEOUT if lost else error))

    def on_reply(self, nodeid: int, reply: m.Reply) -> None:
        """Pass a reply to the call that waits for it. An oversized reply fails the call with NO_SPACE."""
        head, waits = reply.head, self._calls.reply_waits
        self._table.record(nodeid, head.serial)
        awaited = self._table.awaited.pop(head.sender_id, None)
        error = CsError.NOT_EXIST
        if awaited is not None:
            fits = head.message.data_size <= awaited.room
            error = CsError.OK if fits else CsError.NO_SPACE
            if awaited.nodeid == self._context.nodeid:
                stored = MSG_STORED.pack(head._replace(sender_id=0)) + reply.tail if fits else b""
                waits.end(head.sender_id, error, stored, head.message)
                if not fits:
                    waits.cancel(head.sender_id)  # has no effect, but is part of protocol version 3
        if nodeid == self._context.nodeid:
            self._results.done(head.serial, error)

    def on_taken(self, nodeid: int, taken: m.Taken) -> None:
        """Remove the messages that clients on `nodeid` have read.

        If a local client's response was held back until this removal, send it.
        """
        table, reading, changes = self._table, self._calls.reading, self._changes
        is_current = taken.epoch == reading.epoch
        if is_current:
            if taken.serial:
                table.record(nodeid, taken.serial)
            for key, upto in taken.removals:
                if queue := table.queues.get(key):
                    table.take(queue, upto)
                    self._changed(queue)
        if table.crossed:
            self._notify()
        if nodeid != self._context.nodeid or not is_current:
            return
        reading.prune_taken()
        if not table.synchronised:
            return  # another partition may read the same message, so `Reading.resume` decides after the merge
        if reading.removes_first and changes != self._changes:
            reading.release_when_committed(taken.serial)
        else:
            reading.release_held(taken.serial)

    def on_work(self, nodeid: int, ring_seq: int, message: WorkMessage) -> None:
        """Apply a message about work queues."""
        self._work.apply(nodeid, ring_seq, message)
        self._notify()

    # Durability and notifications.

    def is_blocked(self, queue: Queue | None) -> bool:
        """Return whether `queue` is durable and may not change now."""
        return self._persistence is not None and self._persistence.blocks(queue)

    def _changed(self, queue: Queue) -> None:
        if queue.durable and self._persistence is not None:
            self._persistence.changed(queue)

    @property
    def _changes(self) -> int:
        return 0 if self._persistence is None else self._persistence.changes

    def _notify(self) -> None:
        """Report the group changes and threshold crossings that the table has collected."""
        table = self._table
        if table.changes:
            self._calls.tracking.notify(table.take_changes())
        if table.crossed:
            crossed, table.crossed = table.crossed, []
            self.capacity.report(crossed)
