"""What tests/unit/services/data/msg/test_persistence.py shares with other tests."""

from aisexec.services.data.msg.items import MSG_STORED, MsgStored
from aisexec_ipc.layouts.msg import MsgMessage


class Service:
    """A writable durable service whose journal is a dictionary."""

    is_writable, stored, position, writes = True, 0, 0, 0

    def __init__(self):
        self.entries, self.journal = {}, self

    def join(self, owner):
        pass

    def changed(self):
        self.position += 1

    def put(self, key, value):
        self.entries[key] = bytes(value)
        self.writes += 1

    def delete(self, key):
        del self.entries[key]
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
