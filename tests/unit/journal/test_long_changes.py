"""A long value and a run of deletions are atomic, take short steps, and cost only their own size."""

import random

import pytest

from aisexec.journal import journal as module
from aisexec.journal.joined import Joined
from aisexec.journal.records import NUMBER, SECTOR
from aisexec.journal.steps import Commit, NewSegment
from tests.unit.journal.disk import Owner, small, state, take  # noqa: F401

PIECE = 1000
CHANGE_MAX = 3000


@pytest.fixture(autouse=True)
def short_pieces(monkeypatch):
    monkeypatch.setattr(module, "PIECE_BYTES", PIECE)
    monkeypatch.setattr(module, "CHANGE_BYTES_MAX", CHANGE_MAX)
    monkeypatch.setattr(module, "COMMIT_BYTES_MAX", 500)
    monkeypatch.setattr(module, "BACKLOG_BYTES_MAX", 6000)
    monkeypatch.setattr(module, "FORGOTTEN_PER_STEP", 7)


def fill(owner, numbers):
    for number in numbers:
        owner.put(b"job" + NUMBER.pack(number), b"%d" % number)


def delete_run(owner, numbers):
    for number in numbers:
        del owner.values[b"job" + NUMBER.pack(number)]
    owner.journal.delete_run(b"job", numbers)


def steps_until_synced(owner):
    while owner.journal.synced < owner.journal.lsn:
        step = owner.journal.take()
        yield step
        owner.disk.carry_out(step)
        owner.journal.done()


def with_other_data(keys):
    owner = Owner()
    for number in range(keys):
        owner.put(b"%d" % number, bytes(400))
        owner.sync()
    return owner


def test_long_value_is_read_in_pieces_and_replaces_the_old_one_at_once(monkeypatch):
    monkeypatch.delattr(Joined, "__bytes__")
    owner, body = Owner(), bytes(range(256)) * 100
    owner.put(b"a", b"old")
    owner.sync()
    owner.values[b"a"] = Joined(b"head", body)
    owner.journal.put(b"a", owner.values[b"a"])
    owner.put(b"b", b"with it")
    for step in steps_until_synced(owner):
        assert Owner(owner.disk).values == {b"a": b"old"}
        assert not isinstance(step, Commit) or len(step.data) <= 2 * PIECE + SECTOR
    again = Owner(owner.disk)
    assert again.values == {b"a": b"head" + body, b"b": b"with it"}
    assert again.journal.live_bytes == owner.journal.live_bytes


@pytest.mark.parametrize("other_keys", [100, 1000])
@pytest.mark.parametrize(("values", "size"), [(1, 20_000), (2, 5000), (40, 500)])
def test_changes_beyond_the_backlog_do_not_rewrite_other_data(other_keys, values, size):
    owner = with_other_data(other_keys)
    for number in range(values):
        owner.put(b"long %d" % number, bytes(size))
    steps = [step for step in steps_until_synced(owner) if isinstance(step, Commit | NewSegment)]
    assert sum(len(step.data) for step in steps if isinstance(step, Commit)) < 2 * values * size
    assert sum(step.size for step in steps if isinstance(step, NewSegment)) < 6 * values * size


def test_backlog_of_a_hanging_disk_stays_bounded():
    owner = with_other_data(10)
    for _ in range(100):
        owner.put(b"long", bytes(5000))
        assert owner.journal.bytes_waiting <= module.BACKLOG_BYTES_MAX + owner.journal.live_bytes
    owner.sync()
    assert Owner(owner.disk).values == owner.values


def test_files_stay_bounded_if_writers_never_let_the_backlog_empty():
    owner = with_other_data(20)
    owner.put(b"0th", bytes(4000))
    for number in range(300):
        lsn = owner.journal.lsn
        owner.put(b"long %d" % (number % 2), b"%4d" % number * 1000)
        owner.put(b"position", b"%d" % number)
        owner.journal.end_batch()
        while owner.journal.synced < lsn:
            owner.disk.carry_out(owner.journal.take())
            owner.journal.done()
        assert len(owner.disk.files) < 30
    owner.sync()
    assert Owner(owner.disk).values == owner.values


@pytest.mark.parametrize("count", [200, 2000])
def test_run_of_deletions_takes_short_steps_and_frees_its_segments(count):
    owner = Owner()
    for first in range(0, count, 10):
        fill(owner, range(first, first + 10))
        owner.sync()
    delete_run(owner, range(count - 1))
    assert all(len(step.data) <= 2 * PIECE for step in steps_until_synced(owner) if isinstance(step, Commit))
    assert list(Owner(owner.disk).values.values()) == [b"%d" % (count - 1)]
    assert all(keys <= module.FORGOTTEN_PER_STEP for sweep in owner.journal.take_sweeps() for keys in sweep)
    owner.sync()
    assert (owner.journal.keys, len(owner.disk.files)) == (1, 1)


def test_short_run_of_deletions_shares_one_commit_and_needs_no_segment():
    owner = Owner()
    fill(owner, range(20))
    owner.sync()
    delete_run(owner, range(20))
    owner.put(b"position", b"1")
    assert [type(step) for step in steps_until_synced(owner)] == [Commit]
    assert Owner(owner.disk).values == {b"position": b"1"}


class Trial:
    """Makes random changes, and checks what a power cut would leave in and after each disk step."""

    def __init__(self, seed):
        self.draw = random.Random(seed)
        self.restart(Owner().disk)

    def restart(self, disk):
        self.owner, self.step, self.sweeps = Owner(disk, self.draw.getrandbits(32)), None, []
        self.whole = {self.owner.journal.lsn: state(self.owner.values)}
        numbers = [NUMBER.unpack(key[3:])[0] for key in self.owner.values if key.startswith(b"job")]
        self.jobs = range(min(numbers, default=0), max(numbers, default=-1) + 1)

    def check(self, disk):
        found = Owner(disk)
        assert not found.damage
        assert found.journal.lsn >= self.owner.journal.synced
        assert state(found.values) == self.whole[found.journal.lsn]

    def change(self):
        owner, draw, jobs = self.owner, self.draw, self.jobs
        for _ in range(draw.choice((1, 1, 5))):
            key, kind = b"%d" % draw.randrange(6), draw.randrange(8)
            if kind == 0:
                count = draw.randint(0, len(jobs))
                delete_run(owner, jobs[:count])
                jobs = jobs[count:]
            elif kind == 1:
                fill(owner, range(jobs.stop, jobs.stop + 40))
                jobs = range(jobs.start, jobs.stop + 40)
            elif kind == 2:
                owner.delete(key)
            elif kind == 3:
                owner.patch(key, draw.randrange(4000), draw.randbytes(20))
            else:
                owner.put(key, draw.randbytes(draw.choice((10, 1500, 4500))))
        self.jobs = jobs
        self.whole[owner.journal.lsn] = state(owner.values)
        if owner.journal.batch_is_full:
            owner.journal.end_batch()

    def sweep(self):
        self.sweeps += self.owner.journal.take_sweeps()
        if self.sweeps and next(self.sweeps[0], None) is None:
            del self.sweeps[0]

    def advance(self):
        disk, journal, step = self.owner.disk, self.owner.journal, self.step
        if step is None:
            self.step = take(journal)
            return
        if isinstance(step, Commit):
            torn = disk.copy()
            torn.write(step.segment, step.offset, step.data[:SECTOR])
            self.check(torn)
        fails = self.draw.random() < 0.01
        if not fails or self.draw.random() < 0.5:
            disk.carry_out(step)
        journal.done("no space" if fails else None)
        journal.retry()
        self.step = None
        self.check(disk)


@pytest.mark.tier("all", from_seed=4)
@pytest.mark.parametrize("seed", range(60))
def test_power_cut_leaves_the_state_after_a_whole_change(seed):
    trial = Trial(seed)
    steps_per_change = 4 + seed % 4 * 3
    for _ in range(600):
        trial.draw.choice((trial.change, trial.sweep, *[trial.advance] * steps_per_change))()
        if trial.draw.random() < 0.003:
            trial.restart(trial.owner.disk)
    if trial.step is not None:
        trial.advance()
    trial.owner.sync()
    assert Owner(trial.owner.disk).values == trial.owner.values
