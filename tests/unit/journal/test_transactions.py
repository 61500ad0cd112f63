"""A transaction is atomic over many commits, and an urgent put does not wait for its end."""

import random

import pytest

from aisexec.journal.records import SECTOR
from aisexec.journal.steps import Commit, DropSegments
from tests.unit.journal.disk import Owner, small, state, take  # noqa: F401

VIEW = b"view"


def data_of(owner):
    return {key: value for key, value in state(owner.values).items() if key != VIEW}


def put_view(owner, number):
    owner.values[VIEW] = bytearray(b"%d" % number)
    owner.journal.put_urgently(VIEW, b"%d" % number)


def overwrite(owner, value, keys=30):
    for number in range(keys):
        owner.put(b"%d" % number, value * 500)
        owner.journal.end_batch()


def filled():
    owner = Owner()
    overwrite(owner, b"o")
    put_view(owner, 1)
    owner.sync()
    return owner


def test_urgent_put_survives_with_the_old_state():
    owner = filled()
    old = data_of(owner)
    owner.journal.begin_transaction()
    overwrite(owner, b"n")
    put_view(owner, 2)
    owner.sync()
    assert owner.journal.synced < owner.journal.urgent_synced == owner.journal.lsn
    found = Owner(owner.disk.copy())
    assert (data_of(found), found.values[VIEW]) == (old, b"2")
    owner.journal.end_transaction()
    owner.sync()
    assert Owner(owner.disk).values == owner.values


def test_short_transaction_is_one_commit_in_the_same_segment():
    owner = Owner()
    owner.put(b"a", b"old")
    owner.sync()
    before = set(owner.disk.files), owner.disk.commits + 1
    owner.journal.begin_transaction()
    for key in b"a", b"b":
        owner.put(key, b"new")
        owner.sync()
    owner.journal.end_transaction()
    owner.sync()
    assert (set(owner.disk.files), owner.disk.commits) == before


def test_segments_of_an_abandoned_transaction_are_deleted_first():
    owner = filled()
    old = set(owner.disk.files)
    owner.journal.begin_transaction()
    overwrite(owner, b"n")
    owner.sync()
    assert Owner(owner.disk).journal.take() == DropSegments(tuple(sorted(set(owner.disk.files) - old)))


class Trial:
    """Makes random changes, and checks what a power cut would leave before, in and after each disk step."""

    def __init__(self, seed):
        self.draw, self.view = random.Random(seed), 1
        self.restart(filled().disk)

    def restart(self, disk):
        self.owner, self.step, self.is_open = Owner(disk, self.draw.getrandbits(32)), None, False
        self.whole = {self.owner.journal.lsn: data_of(self.owner)}
        self.views = {0: int(self.owner.values[VIEW])}

    def check(self, disk):
        found, journal = Owner(disk), self.owner.journal
        assert not found.damage
        assert found.journal.lsn >= journal.synced
        assert data_of(found) == self.whole[found.journal.lsn]
        synced = max(journal.synced, journal.urgent_synced)
        assert int(found.values[VIEW]) >= max(view for lsn, view in self.views.items() if lsn <= synced)

    def change(self):
        owner, draw = self.owner, self.draw
        key, kind = b"%d" % draw.randrange(8), draw.randrange(10)
        if kind == 0:
            self.is_open = not self.is_open
            (owner.journal.begin_transaction if self.is_open else owner.journal.end_transaction)()
            owner.put(key, draw.randbytes(8))
        elif kind == 1:
            self.view += 1
            put_view(owner, self.view)
            self.views[owner.journal.lsn] = self.view
        elif kind == 2:
            owner.delete(key)
        elif kind < 6:
            owner.journal.end_batch()
        else:
            owner.put(key, draw.randbytes(draw.randrange(2000)))
        if not self.is_open:
            self.whole[owner.journal.lsn] = data_of(owner)

    def advance(self):
        disk, journal, step = self.owner.disk, self.owner.journal, self.step
        if step is None:
            self.step = take(journal, may_copy=self.draw.random() < 0.7)
            return
        if isinstance(step, Commit):
            torn = disk.copy()
            torn.write(step.segment, step.offset, step.data[:SECTOR])
            self.check(torn)
        fails = self.draw.random() < 0.03
        if not fails or self.draw.random() < 0.5:
            disk.carry_out(step)
        journal.done("no space" if fails else None)
        journal.retry()
        self.step = None
        self.check(disk)


@pytest.mark.tier("ci", from_seed=5)
@pytest.mark.parametrize("seed", range(30))
def test_power_cut_leaves_a_whole_state_and_the_newest_view(seed):
    trial = Trial(seed)
    for _ in range(600):
        trial.draw.choice((trial.change, trial.advance))()
        if trial.draw.random() < 0.005:
            trial.restart(trial.owner.disk)
    trial.check(trial.owner.disk)
