"""A journal's steps on a real disk, beside a real loop."""

import os
import stat

import gevent
import pytest

from aisexec.host.journal_writer import JournalWriter
from aisexec.host.state import JOURNAL_FOLDER, StateError
from aisexec.journal.journal import Journal
from aisexec.journal.records import FORMAT, MAGIC, SegmentHeader, pack_segment_header
from aisexec.journal.recovery import recover
from aisexec.turn._environment import Environment
from tests.harness.wait import wait_until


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

    def put(self, key, value):
        self.values[key] = value
        self.journal.put(key, value)
        self.go_on()

    def go_on(self):
        step = self.journal.take()
        if step is not None:
            self.writer.start(step)

    def _done(self, error):
        self.journal.done(error)
        self.go_on()
        self.change.set()

    def wait(self, condition):
        with gevent.Timeout(30):
            while not condition():
                self.change.wait()
                self.change.clear()

    def wait_for_disk(self):
        self.wait(lambda: self.journal.synced == self.journal.mark)


@pytest.fixture
def start(tmp_path):
    nodes = []

    def start():
        nodes.append(Node(tmp_path))
        return nodes[-1]

    yield start
    for node in nodes:
        node.writer.close()


def test_what_was_written_is_there_after_a_start(start, tmp_path):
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


def test_nobody_else_can_read_it(start, tmp_path):
    node = start()
    node.put(b"a", b"secret")
    node.wait_for_disk()
    assert stat.S_IMODE((tmp_path / JOURNAL_FOLDER).stat().st_mode) == 0o700
    assert {stat.S_IMODE(path.stat().st_mode) for path in (tmp_path / JOURNAL_FOLDER).iterdir()} == {0o600}


def test_a_disk_that_refuses_is_told_and_tried_again(start, tmp_path):
    node = start()
    (tmp_path / JOURNAL_FOLDER).write_text("in the way")
    node.put(b"a", b"one")
    node.wait(lambda: node.journal.failure)
    assert str(tmp_path / JOURNAL_FOLDER) in node.journal.failure
    node.put(b"b", b"two")
    assert node.journal.synced == 0
    (tmp_path / JOURNAL_FOLDER).unlink()
    node.journal.retry()
    node.go_on()
    node.wait_for_disk()
    assert start().values == node.values


def test_a_newer_format_is_not_touched(start, tmp_path):
    (tmp_path / JOURNAL_FOLDER).mkdir()
    header = SegmentHeader(MAGIC, FORMAT + 1, FORMAT + 1 ^ 0xFFFF, 1, 1, 0, 0, 0, 0, 1)
    (tmp_path / JOURNAL_FOLDER / "1").write_bytes(pack_segment_header(header))
    with pytest.raises(StateError, match="newer version"):
        start()


def test_a_folder_that_cannot_be_read(start, tmp_path):
    (tmp_path / JOURNAL_FOLDER / "1").mkdir(parents=True)
    with pytest.raises(StateError, match=f"{JOURNAL_FOLDER}/1"):
        start()


def scheduling_of_new_thread(start):
    """Its nice value, real-time priority and policy."""
    before = set(os.listdir("/proc/self/task"))
    node = start()
    node.put(b"a", b"one")
    node.wait_for_disk()
    # The one that has made the segment may not have gone yet.
    wait_until(lambda: len(set(os.listdir("/proc/self/task")) - before) == 1, 30, "one thread is left")
    (thread,) = set(os.listdir("/proc/self/task")) - before
    with open(f"/proc/self/task/{thread}/stat") as file:
        fields = file.read().rpartition(")")[2].split()
    return tuple(int(fields[number - 3]) for number in (19, 40, 41))  # proc(5)


def test_the_thread_is_as_nice_as_the_loop(start):
    assert scheduling_of_new_thread(start) == (os.getpriority(os.PRIO_PROCESS, 0), 0, os.SCHED_OTHER)


def test_the_thread_of_a_real_time_loop_stands_behind_it(start):
    try:
        os.sched_setscheduler(0, os.SCHED_RR | os.SCHED_RESET_ON_FORK, os.sched_param(2))
    except PermissionError:
        pytest.skip("no right to real-time scheduling")
    try:
        assert scheduling_of_new_thread(start)[1:] == (1, os.SCHED_RR)
    finally:
        os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))


def test_a_turn_that_waits_for_the_token_learns_that_a_commit_is_done(start):
    node = start()
    node.put(b"a", b"1")
    node.wait_for_disk()
    node.put(b"a", b"2")
    wait_until(lambda: node.environment.called_away, 30, "the commit is done", 0)
    assert node.journal.synced < node.journal.mark
    node.wait_for_disk()
    assert not node.environment.called_away
