"""After a power cut at any point, recovery finds a prefix of the changes that includes all synced ones."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from aisexec.journal import journal as module
from aisexec.journal import limits
from aisexec.journal.records import SECTOR
from aisexec.journal.steps import Commit, DropSegments, NewSegment
from tests.unit.journal.disk import Disk, Owner, state, take
from tests.unit.journal.disk import small as small


def test_commit_torn_at_any_byte_is_all_or_nothing():
    """The torn commit holds two changes."""
    owner = Owner()
    owner.put(b"a", b"one")
    owner.sync()
    before = state(owner.values)
    owner.put(b"a", b"two" * 300)
    owner.put(b"b", b"three")
    after = state(owner.values)
    step = owner.journal.take()
    assert isinstance(step, Commit)
    used = len(step.data.rstrip(b"\0"))
    for cut in range(len(step.data) + 1):
        torn = owner.disk.copy()
        torn.write(step.segment, step.offset, step.data[:cut])
        found = Owner(torn)
        assert found.damage == ""
        assert state(found.values) == (after if cut >= used else before)


def test_corruption_of_any_synced_byte_is_detected():
    owner = Owner()
    for value in b"one", b"two" * 200:
        owner.put(b"a", value)
        owner.sync()
    (number,) = owner.disk.files
    content = bytes(owner.disk.files[number])
    used = content.index(b"FREE")
    harmless = 0
    for at in range(used):
        rotten = owner.disk.copy()
        rotten.files[number][at] ^= 1
        found = Owner(rotten)
        if not found.damage:
            harmless += 1  # padding, and the confirmation of the last commit
            assert found.values == owner.values
    assert harmless < 3 * SECTOR


def test_missing_segment_is_detected():
    owner = Owner()
    for number in range(200):
        owner.put(b"%d" % number, b"x" * 100)
        step = owner.journal.take()
        while isinstance(step, NewSegment | Commit):
            owner.disk.carry_out(step)
            owner.journal.done()
            if len(owner.disk.files) > 1 and isinstance(step, Commit):
                lost = owner.disk.copy()
                del lost.files[min(lost.files)]
                found = Owner(lost)
                assert found.damage or found.values == owner.values
                return
            step = owner.journal.take()
    pytest.fail("there was only one segment")


def test_large_state_lies_in_many_segments_of_bounded_size():
    owner = Owner()
    for number in range(1500):
        owner.put(b"%d" % (number if number < 100 else 50 + number % 50), b"%4d" % number * 200)
        owner.sync()
        sizes = list(map(len, owner.disk.files.values()))
        assert max(sizes) <= module.SEGMENT_BYTES_MAX
        assert sum(sizes) <= limits.SEGMENT_ROOM * owner.journal.live_bytes + 2 * module.SEGMENT_BYTES_MAX
    assert min(owner.disk.files) > len(sizes) > 10
    found = Owner(owner.disk.copy())
    assert (found.damage, state(found.values)) == ("", state(owner.values))


KEYS = st.sampled_from([b"a", b"b", b"c", b"large"])
ACTIONS = st.one_of(
    st.tuples(st.just("put"), KEYS, st.integers(0, 900)),
    st.tuples(st.just("patch"), KEYS, st.integers(0, 300)),
    st.tuples(st.just("delete"), KEYS, st.just(0)),
    st.tuples(st.just("batch"), st.just(b""), st.just(0)),
    st.tuples(st.just("step"), st.just(b""), st.integers(1, 6)),
    st.tuples(st.just("fail"), st.just(b""), st.integers(0, 1)),
    st.tuples(st.just("cut"), st.just(b""), st.integers(0, 2**32)),
    st.tuples(st.just("end"), st.just(b""), st.just(0)),
)


class Trial:
    """Applies generated actions to a journal, and remembers the expected values after each change."""

    def __init__(self):
        self.owner = Owner()
        self.history = {0: {}}
        self.step = None
        self.ends = {0}
        """The LSNs at which a commit may end."""

    def act(self, what, key, amount):
        owner = self.owner
        if what in ("put", "patch", "delete"):
            data = b"%d " % owner.journal.lsn * (amount // 3 * (10 if key == b"large" else 1))
            {
                "put": lambda: owner.put(key, data),
                "patch": lambda: owner.patch(key, amount, data[:50]),
                "delete": lambda: owner.delete(key),
            }[what]()
            self.history[owner.journal.lsn] = state(owner.values)
        elif what == "batch":
            owner.journal.end_batch()
            self.ends.add(owner.journal.lsn)
        elif what == "step":
            for _ in range(amount):
                self.advance()
        elif what == "fail" and not isinstance(self.step, DropSegments | None):
            if amount:  # a failed step may still have reached the disk
                owner.disk.carry_out(self.step)
            owner.journal.done("no space")
            assert owner.journal.take() is None
            owner.journal.retry()
            self.step = None
        elif what in ("cut", "end"):
            self.restart(what, amount)

    def advance(self):
        """Take the next step, or complete the one in flight."""
        if self.step is None:
            self.step = take(self.owner.journal)
            self.ends.add(self.owner.journal.lsn)
        else:
            self.owner.disk.carry_out(self.step)
            self.owner.journal.done()
            self.step = None

    def restart(self, what, amount):
        """Recover after a power cut ("cut") or a process exit ("end"), and check the result."""
        disk, synced = self.owner.disk, self.owner.journal.synced
        if isinstance(self.step, Commit):
            for sector in range(0, len(self.step.data), SECTOR):
                if what == "end" or amount >> sector // SECTOR % 32 & 1:
                    data = self.step.data[sector : sector + SECTOR]
                    disk.write(self.step.segment, self.step.offset + sector, data)
        self.step = None
        self.owner = found = Owner(disk, salt=amount)
        assert found.damage == ""
        assert found.journal.lsn >= synced
        assert found.journal.lsn in self.ends
        self.ends = {mark for mark in self.ends if mark <= found.journal.lsn}
        assert state(found.values) == self.history[found.journal.lsn]
        self.history = {mark: values for mark, values in self.history.items() if mark <= found.journal.lsn}

    def finish(self):
        for _ in range(200):
            self.advance()
        assert self.owner.journal.synced == self.owner.journal.lsn
        assert len(self.owner.disk.files) <= 2


@settings(deadline=None, max_examples=150)
@given(st.lists(ACTIONS, max_size=60))
def test_synced_changes_survive_any_sequence_of_faults(actions):
    trial = Trial()
    for action in actions:
        trial.act(*action)
    trial.finish()
    trial.restart("cut", 0)
    assert trial.owner.journal.lsn == max(trial.history)


def test_in_memory_disk_performs_steps():
    disk = Disk()
    disk.carry_out(NewSegment(1, b"head", 10, b"\0"))
    disk.carry_out(Commit(1, 4, b"ab", b"c"))
    assert disk.files == {1: b"headabc\0\0\0"}
