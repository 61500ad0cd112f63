"""An in-memory disk that performs journal steps without faults, and a fixture for small segments."""

import pytest

from aisexec.journal import journal as module
from aisexec.journal import limits
from aisexec.journal.journal import Journal
from aisexec.journal.recovery import recover
from aisexec.journal.steps import Commit, DropSegments, NewSegment, Stored


class Disk:
    def __init__(self):
        self.files = {}
        self.commits = 0

    def carry_out(self, step):
        match step:
            case NewSegment(number, header, size, blank):
                assert number not in self.files
                self.files[number] = bytearray(header + blank * (size // len(blank)))[:size]
            case Commit(segment, offset, data, confirmation):
                self.commits += 1
                assert offset + len(data) + len(confirmation) <= len(self.files[segment])
                self.write(segment, offset, data + confirmation)
            case DropSegments(numbers):
                for number in numbers:
                    self.files.pop(number, None)

    def write(self, segment, offset, data):
        self.files[segment][offset : offset + len(data)] = data

    def copy(self):
        disk = Disk()
        disk.files = {number: bytearray(content) for number, content in self.files.items()}
        return disk

    def stored(self, salt=1):
        return Stored({number: bytes(content) for number, content in self.files.items()}, salt)


class Owner:
    """Holds values and reports each change to its journal."""

    def __init__(self, disk=None, salt=1):
        self.disk = disk or Disk()
        found = recover(self.disk.stored(salt))
        self.damage = found.damage
        self.values = {key: bytearray(value) for key, value in found.entries.items()}
        self.journal = Journal(self.values.get, found.start)

    def put(self, key, value):
        self.values[key] = bytearray(value)
        self.journal.put(key, value)

    def patch(self, key, offset, data):
        value = self.values.setdefault(key, bytearray())
        value.extend(bytes(max(0, offset - len(value))))
        value[offset : offset + len(data)] = data
        self.journal.patch(key, offset, data)

    def delete(self, key):
        self.values.pop(key, None)
        self.journal.delete(key)

    def sync(self):
        while (step := take(self.journal)) is not None:
            self.disk.carry_out(step)
            self.journal.done()


def take(journal, **options):
    """Return the next step, and check that the journal has not called itself idle."""
    is_idle, step = journal.is_idle, journal.take(**options)
    assert not (is_idle and step)
    return step


@pytest.fixture(autouse=True)
def small(monkeypatch):
    """Shrink the segments, so that a short test uses many."""
    for name, size in (("SEGMENT_BYTES_MIN", 8192), ("COPY_BYTES_MAX", 2000), ("KEY_BYTES_MAX", 64)):
        assert getattr(limits, name) > size
        monkeypatch.setattr(module, name, size)
    monkeypatch.setattr(module, "SEGMENT_BYTES_MAX", 16384)


def state(values):
    return {key: bytes(value) for key, value in values.items()}
