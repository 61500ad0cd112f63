"""Planted faults in the message service, which the checkers must find: see `plans.mutations`."""

from __future__ import annotations

from typing import Any

from aisexec.node.outgoing import Outgoing
from aisexec.services.data.msg import delay_transfer, merge_delays
from aisexec.services.data.msg.engine import Msg
from aisexec.services.data.msg.merge import Merger
from aisexec.services.data.msg.partitions import Partition
from aisexec.services.data.msg.persistence import Persistence
from aisexec.services.data.msg.reading import Reading
from aisexec.services.data.msg.request_reply import ReplyWait, ReplyWaits
from aisexec.services.data.msg.requests import Requests
from aisexec.services.data.msg.table import Table
from aisexec.services.data.msg.time_keeper import TimeKeeper
from aisexec.services.data.msg.work import delays
from aisexec.services.data.msg.work.confirmations import Confirmations
from aisexec.services.data.msg.work.holds import Holds
from aisexec.services.data.msg.work.messages import Settle, Worker
from aisexec.services.data.msg.work.workers import Workers
from aisexec.services.data.msg.written_times import WrittenTimes
from aisexec.services.notices import latches
from aisexec_ipc.layouts.msg_work import WorkOutcome
from aisexec_tools.sim.plans.mutation import Mutations, Patches

MUTATIONS = Mutations("msg")
mutation = MUTATIONS.add


@mutation("notice-only-when-full", "a notice is raised only at the limit itself", "timely notices")
def _notice_only_when_full() -> Patches:
    return [(latches, "RAISE_PERCENT", 100)]


@mutation("notice-flaps", "a notice clears just below the share that raises it", "timely notices")
def _notice_flaps() -> Patches:
    return [(latches, "CLEAR_PERCENT", latches.RAISE_PERCENT)]


@mutation("msg-read-again", "messages read just before a membership change are redelivered", "messages once")
def _msg_read_again() -> Patches:
    return [(Reading, "flush_removals", lambda self: True)]


@mutation("msg-lost", "a merge treats messages unknown to a partition as read", "messages once")
def _msg_lost() -> Patches:
    return [(Partition, "has_applied", lambda self, nodeid, serial: True)]


@mutation("msg-overtaken", "in long queues a new message overtakes the previous one", "message order")
def _msg_overtaken() -> Patches:
    add = Table.add

    def add_before(self: Table, queue: Any, key: Any, priority: int, item: Any, size: int) -> None:
        add(self, queue, key, priority, item, size)
        messages = queue.areas[priority].messages
        if len(messages) > 3:
            messages[-1], messages[-2] = messages[-2], messages[-1]

    return [(Table, "add", add_before)]


@mutation("msg-kept", "nodes with odd ids ignore the removals of other nodes", "message agreement")
def _msg_kept() -> Patches:
    taken = Msg._on_taken

    def keep(self: Msg, nodeid: int, message: bytes) -> None:
        if not self.context.nodeid % 2 or nodeid == self.context.nodeid:
            taken(self, nodeid, message)

    return [(Msg, "_on_taken", keep)]


@mutation("msg-crossed-answers", "a reply goes to the oldest waiting request", "message answers")
def _msg_crossed_answers() -> Patches:
    end = ReplyWaits.end

    def end_first(self: ReplyWaits, sender_id: int, error: Any, stored: bytes = b"", *more: Any) -> None:
        waiting = [number for number, call in self._tickets._calls.items() if isinstance(call, ReplyWait)]
        end(self, waiting[0] if stored and waiting else sender_id, error, stored, *more)

    return [(ReplyWaits, "end", end_first)]


@mutation("msg-never-closed", "the queues of dead clients stay open", "references", "left behind")
def _msg_never_closed() -> Patches:
    return [(Requests, "disconnected", lambda self, client: self.connections.pop(client.id))]


@mutation("msg-never-safe", "sends are acknowledged before all nodes have the message", "messages once")
def _msg_never_safe() -> Patches:
    read = Msg._read_configuration

    def forget(self: Msg) -> None:
        read(self)
        self.calls.results.safe = False

    return [(Msg, "_read_configuration", forget)]


@mutation(
    "msg-overtakes-itself",
    "a message sent during a membership change overtakes the node's queued messages",
    "messages once",
    "synchronisation",
)
def _msg_overtakes_itself() -> Patches:
    multicast = Outgoing.multicast

    def at_once(self: Outgoing, parts: Any, **how: Any) -> bool:
        self.is_between_rings = False
        return multicast(self, parts, **how)

    return [(Outgoing, "multicast", at_once)]


@mutation("msg-removed-later", "the setting `removal: first` is ignored", "messages once")
def _msg_removed_later() -> Patches:
    read = Msg._read_configuration

    def forget(self: Msg) -> None:
        read(self)
        self.calls.reading.removes_first = False

    return [(Msg, "_read_configuration", forget)]


@mutation("msg-quorum-ignored", "queues keep working without quorum", "messages wait for quorum")
def _msg_quorum_ignored() -> Patches:
    return [(Msg, "_waits_for_quorum", False)]


@mutation("msg-read-on-both-sides", "an isolated reader gets a message already read", "messages once")
def _msg_read_on_both_sides() -> Patches:
    return [(Reading, "mark_read_elsewhere", lambda self, was_read: None)]


@mutation("msg-durable-answers-early", "changes to durable queues are acknowledged before they are on disk",
          "durable messages", "complete state", profile="queues")  # fmt: skip
def _msg_durable_answers_early() -> Patches:
    return [(Persistence, "wait", lambda self, serial, answer: answer(False))]


@mutation("msg-job-dropped", "the jobs of a dead worker are removed", "jobs at least once", profile="jobs")
def _msg_job_dropped() -> Patches:
    settle = Holds.settle

    def drop(self: Holds, message: Settle, *more: Any) -> int:
        is_abandoned = message.outcome is WorkOutcome.ABANDONED
        return settle(self, message._replace(outcome=WorkOutcome.DONE) if is_abandoned else message, *more)

    return [(Holds, "settle", drop)]


@mutation("msg-failed-job-stays", "a job keeps its place however often it fails", "failed jobs move",
          profile="jobs")  # fmt: skip
def _msg_failed_job_stays() -> Patches:
    return [(Workers, "_has_failed_before", lambda self, settle: False)]


@mutation("msg-backoff-ignored", "only a nack gets the worker's back-off", "failed jobs move", profile="jobs")
def _msg_backoff_ignored() -> Patches:
    return [(Worker, "backoff", lambda self, deliveries: 0)]


@mutation("msg-holds-forgotten", "a new ring forgets who holds which job", "one worker", profile="jobs")
def _msg_holds_forgotten() -> Patches:
    return [(Holds, "by_worker", lambda self: {})]


@mutation("msg-delay-lost-in-merge", "a merge makes all delayed jobs due", "jobs not early", profile="jobs")
def _msg_delay_lost_in_merge() -> Patches:
    return [(merge_delays, "ceil", lambda milliseconds: 0)]


@mutation("msg-delay-lost-in-transfer", "the times that follow a merge make all durable jobs due",
          "jobs not early", profile="jobs")  # fmt: skip
def _msg_delay_lost_in_transfer() -> Patches:
    return [(delay_transfer, "ceil", lambda milliseconds: 0)]


@mutation("msg-delay-outdated", "a node that returns keeps the old time of a job that was delayed again",
          "jobs not early", profile="jobs")  # fmt: skip
def _msg_delay_outdated() -> Patches:
    keep_times = Merger._keep_times

    def keep_always(self: Merger) -> None:
        keep_times(self)
        for key in self._table.queues.keys() & self._queues.keys():
            self._queues[key].due.update(self._table.queues[key].due)

    return [(Merger, "_keep_times", keep_always)]


@mutation("msg-delay-not-stored", "the journal lacks the delays of jobs", "jobs not early", profile="jobs")
def _msg_delay_not_stored() -> Patches:
    modules = delays, merge_delays, delay_transfer
    return [*((module, "delay_of", lambda job: 0) for module in modules), *_without_stored_times()]


def _without_stored_times() -> Patches:
    return [(WrittenTimes, "load", lambda self, pages: iter(()))]


@mutation("msg-delay-unconfirmed", "a nack with a delay is answered before it is on disk", "jobs not early",
          profile="jobs")  # fmt: skip
def _msg_delay_unconfirmed() -> Patches:
    return [(Confirmations, "wait", lambda self, queue, serial, answer: answer(False))]


@mutation("msg-delay-restarts", "a node does not load the times of its jobs", "jobs not late", profile="jobs")
def _msg_delay_restarts() -> Patches:
    return _without_stored_times()


@mutation("msg-delay-clock-stands", "the journal's clock is written only with a job", "jobs not late",
          profile="jobs")  # fmt: skip
def _msg_delay_clock_stands() -> Patches:
    return [(TimeKeeper, "write_clock", lambda self: None)]


@mutation("msg-delay-endless", "a new ring starts no timers for delayed jobs", "left behind", profile="jobs")
def _msg_delay_endless() -> Patches:
    return [(delays.Delays, "resume", lambda self: None)]


@mutation("msg-extension-ignored", "an extension keeps the job's old deadline", "one worker", profile="jobs")
def _msg_extension_ignored() -> Patches:
    extend = Workers.extend

    def pretend(self: Workers, session: Any, call: int, tag: int, seconds: float, **how: Any) -> None:
        extend(self, session, call, tag, 0.0, **how)

    return [(Workers, "extend", pretend)]


@mutation("msg-requeue-drops", "the dead letters that a requeue leaves behind are deleted",
          "jobs at least once", "two disks", profile="jobs")  # fmt: skip
def _msg_requeue_drops() -> Patches:
    requeue = Holds.requeue

    def drop_rest(self: Holds, key: Any, dead: Any, queue: Any, most: int) -> int | None:
        moved = requeue(self, key, dead, queue, most)
        self._table.purge(dead)
        return moved

    return [(Holds, "requeue", drop_rest)]
