"""The journal writer on a real disk and a real gevent loop."""

import errno
import os
import stat

import gevent
import pytest

from aisexec.host.journal_files import SPARE, JournalFiles
from aisexec.host.journal_writer import JournalWriter
from aisexec.host.state import JOURNAL_FOLDER, StateError
from aisexec.journal.journal import Journal
from aisexec.journal.records import FORMAT, MAGIC, SegmentHeader, pack_segment_header
from aisexec.journal.recovery import recover
from aisexec.journal.steps import NewSegment
from aisexec.turn._environment import Environment
from tests.harness.wait import wait_until

pytestmark = pytest.mark.tier("test")


class Node:
    def __init__(self, state_dir):
        self.writer = JournalWriter(str(state_dir))
        found = recover(self.writer.read())
        self.values = dict(found.entries)
        self.damage = found.damage
        self.journal = Journal(self.values.get, found.start)
        self.environment = Environment()
        self.writer.connect(gevent.get_hub().loop, self.environment, self._done)
        self.change = gevent.event.Event()
        self.is_busy = False

    def put(self, key, value):
        self.values[key] = value
        self.journal.put(key, value)
        self.pump()

    def pump(self):
        step = self.journal.take()
        if step is not None:
            self.is_busy = True
            self.writer.start(step)

    def _done(self, error):
        self.is_busy = False
        self.journal.done(error)
        self.pump()
        self.change.set()

    def wait(self, condition):
        with gevent.Timeout(30):
            while not condition():
                self.change.wait()
                self.change.clear()

    def wait_for_disk(self):
        """Also wait for the deletion of old segments, which must not overlap with the next node's start."""
        self.wait(lambda: self.journal.synced == self.journal.lsn and not self.is_busy)


@pytest.fixture
def start(tmp_path):
    nodes = []

    def start():
        nodes.append(Node(tmp_path))
        return nodes[-1]

    yield start
    for node in nodes:
        node.writer.close()


def test_written_values_are_recovered_after_a_restart(start, tmp_path):
    node = start()
    assert not list(tmp_path.iterdir())
    for number in range(30):
        node.put(b"key %d" % (number % 7), b"%d" % number * 100_000)
        if number % 3 == 0:
            node.wait_for_disk()
    node.wait_for_disk()
    names = sorted(path.name for path in (tmp_path / JOURNAL_FOLDER).iterdir())
    assert "new" not in names
    assert len(names) <= 3
    again = start()
    assert (again.values, again.damage) == (node.values, "")


def test_files_are_readable_by_their_owner_only(start, tmp_path):
    node = start()
    node.put(b"a", b"secret")
    node.wait_for_disk()
    assert stat.S_IMODE((tmp_path / JOURNAL_FOLDER).stat().st_mode) == 0o700
    assert {stat.S_IMODE(path.stat().st_mode) for path in (tmp_path / JOURNAL_FOLDER).iterdir()} == {0o600}


def test_write_error_is_reported_and_retried(start, tmp_path):
    node = start()
    (tmp_path / JOURNAL_FOLDER).write_text("in the way")
    node.put(b"a", b"one")
    node.wait(lambda: node.journal.failure)
    assert str(tmp_path / JOURNAL_FOLDER) in node.journal.failure
    node.put(b"b", b"two")
    assert node.journal.synced == 0
    (tmp_path / JOURNAL_FOLDER).unlink()
    node.journal.retry()
    node.pump()
    node.wait_for_disk()
    assert start().values == node.values


def test_newer_format_is_refused(start, tmp_path):
    (tmp_path / JOURNAL_FOLDER).mkdir()
    header = SegmentHeader(MAGIC, FORMAT + 1, FORMAT + 1 ^ 0xFFFF, 1, 1, 0, 0, 0, 0, 1)
    (tmp_path / JOURNAL_FOLDER / "1").write_bytes(pack_segment_header(header))
    with pytest.raises(StateError, match="newer version"):
        start()


def test_unreadable_segment_is_reported_with_its_path(start, tmp_path):
    (tmp_path / JOURNAL_FOLDER / "1").mkdir(parents=True)
    with pytest.raises(StateError, match=f"{JOURNAL_FOLDER}/1"):
        start()


def scheduling_of_new_thread(start):
    """Return the nice value, real-time priority and policy of the writer's thread."""
    before = set(os.listdir("/proc/self/task"))
    node = start()
    node.put(b"a", b"one")
    node.wait_for_disk()
    # The thread that created the segment may still be running.
    wait_until(lambda: len(set(os.listdir("/proc/self/task")) - before) == 1, 30, "one thread is left")
    (thread,) = set(os.listdir("/proc/self/task")) - before
    with open(f"/proc/self/task/{thread}/stat") as file:
        fields = file.read().rpartition(")")[2].split()
    return tuple(int(fields[number - 3]) for number in (19, 40, 41))  # proc(5)


def test_thread_has_the_nice_value_of_the_loop(start):
    assert scheduling_of_new_thread(start) == (os.getpriority(os.PRIO_PROCESS, 0), 0, os.SCHED_OTHER)


@pytest.mark.needs("priority")
def test_thread_has_a_lower_real_time_priority_than_the_loop(start):
    os.sched_setscheduler(0, os.SCHED_RR | os.SCHED_RESET_ON_FORK, os.sched_param(2))
    try:
        assert scheduling_of_new_thread(start)[1:] == (1, os.SCHED_RR)
    finally:
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))


def test_finished_commit_interrupts_the_wait_for_the_token(start):
    node = start()
    node.put(b"a", b"1")
    node.wait_for_disk()
    node.put(b"a", b"2")
    wait_until(lambda: node.environment.journal_done, 30, "the commit is done", 0)
    assert node.journal.synced < node.journal.lsn
    node.wait_for_disk()
    assert not node.environment.journal_done


def fail_reads(monkeypatch, offset):
    """Make every read fail that includes the byte at `offset`."""
    read = os.pread

    def failing(file, size, at):
        if stat.S_ISREG(os.fstat(file).st_mode) and 0 <= offset - at < size:
            raise OSError(errno.EIO, os.strerror(errno.EIO))
        return read(file, size, at)

    monkeypatch.setattr(os, "pread", failing)


@pytest.mark.parametrize("offset", [0, 8192])
def test_io_error_in_a_segment_is_damage_that_new_writes_repair(start, monkeypatch, offset):
    node = start()
    node.put(b"a", b"x" * 10_000)
    node.wait_for_disk()
    with monkeypatch.context() as patch:
        fail_reads(patch, offset)
        again = start()
    assert again.damage == f"cannot read segment 1 at byte {offset}: Input/output error (5)"
    again.put(b"a", b"fetched")
    again.wait_for_disk()
    repaired = start()
    assert (repaired.damage, repaired.values) == ("", {b"a": b"fetched"})


def test_io_error_in_the_unused_part_of_a_segment_loses_nothing(start, monkeypatch):
    node = start()
    node.put(b"a", b"one")
    node.wait_for_disk()
    fail_reads(monkeypatch, 8192)
    again = start()
    assert (again.damage, again.values) == ("", node.values)


def test_reused_file_is_blank_after_its_header(tmp_path):
    (tmp_path / JOURNAL_FOLDER).mkdir()
    (tmp_path / JOURNAL_FOLDER / SPARE).write_bytes(b"old!" * 1024)
    JournalFiles(str(tmp_path)).new_segment(NewSegment(1, b"h" * 512, 4096, b"b" * 512))
    assert (tmp_path / JOURNAL_FOLDER / "1").read_bytes() == b"h" * 512 + b"b" * 3584
