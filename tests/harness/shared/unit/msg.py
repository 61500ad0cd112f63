"""A fake durable service and a work queue client for tests of the message service."""

from aisexec.journal.records import NUMBER
from aisexec.services.data.msg.items import MSG_STORED, MsgStored
from aisexec_ipc.errors import CsError
from aisexec_ipc.layouts import msg_work as work
from aisexec_ipc.layouts.msg import MsgMessage
from aisexec_ipc.layouts.msg_work import WorkNotice, WorkOutcome, WorkRequest
from aisexec_ipc.layouts.sa import pack_name
from tests.unit.services.data.msg.support import SECOND, FakeClient, Node, Ring, pack


class Service:
    """A writable durable service whose journal is a dictionary."""

    is_writable, stored, position, writes = True, 0, 0, 0

    def __init__(self):
        self.entries, self.journal = {}, self
        self.deleted_in_runs = set()

    def join(self, owner):
        pass

    def changed(self, is_awaited=True):
        self.position += 1

    def hurry(self):
        pass

    def flush(self):
        pass

    def flush_before_exit(self):
        pass

    def put(self, key, value):
        assert key not in self.deleted_in_runs
        self.entries[key] = bytes(value)
        self.writes += 1

    def delete(self, key):
        del self.entries[key]
        self.writes += 1

    def delete_run(self, prefix, numbers):
        for key in (prefix + NUMBER.pack(number) for number in numbers):
            del self.entries[key]
            self.deleted_in_runs.add(key)
        self.writes += 1


def load(owner, entries):
    def steps():
        install = yield from owner.load(dict(entries))
        install()

    list(steps())


def stored(serial):
    data = b"message %d" % serial
    return MSG_STORED.pack(MsgStored(0, 0, serial, 1, MsgMessage(0, 0, len(data), 0, 0), 0)) + data


def content(queue):
    return queue.name, queue.flags, [list(area.messages) for area in queue.areas]


class Worker(FakeClient):
    """A client that has opened a work queue."""

    def __init__(self, node, *, prefetch=1, most=0, size=0, name=b"q"):
        super().__init__(node)
        names = pack_name(name), pack_name(b"dead" if most else b"")
        self._open = pack(
            work.WORK_OPEN_REQUEST, WorkRequest.OPEN, 1, size, 30 * SECOND, most, prefetch, 0, *names
        )
        self.opened = self.declare()
        if self.opened == CsError.TRY_AGAIN:  # the first use in a ring starts the hellos
            self.opened = self.declare()

    def declare(self):
        assert self.error(self._open) == CsError.OK
        return self.result().error

    def result(self):
        return work.WORK_NOTICE.unpack(self.notices(WorkNotice.RESULT)[-1])

    def ask(self, request, number=0, body=b""):
        self.node.context.events[:] = [one for one in self.node.context.events if one[0] != self.client.id]
        self.send(pack(work.WORK_CALL_REQUEST, request, 1, number, tail=body))
        self.node.ring.run()

    def push(self, *jobs):
        self.ask(WorkRequest.PUT, len(jobs), work.pack_batch(jobs))
        return self.result().error

    def jobs(self):
        """Return the tag, data and deliveries of the jobs received since the last request."""
        found = (job for notice in self.notices(WorkNotice.JOBS) for job in work.unpack_jobs(notice))
        return [(job.tag, job.data, job.deliveries) for job in found]

    def take(self):
        self.ask(WorkRequest.WANT)
        return self.jobs()

    def settle(self, jobs, outcome=WorkOutcome.DONE):
        """Return the number of jobs that the worker no longer held."""
        self.ask(WorkRequest.SETTLE, outcome, work.pack_tags([job[0] for job in jobs]))
        return self.result().number


def cluster(count):
    nodes = [Node(nodeid) for nodeid in range(1, count + 1)]
    return nodes, Ring(*nodes)
