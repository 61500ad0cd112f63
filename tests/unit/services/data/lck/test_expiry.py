"""The expiry of a lost node decides at once, and no result depends on the sweep that follows."""

from __future__ import annotations

import random
from itertools import islice

import pytest

from aisexec.services.base.serials import Key
from aisexec.services.data.lck import table as table_module
from aisexec.services.data.lck.doubts import Doubts
from aisexec.services.data.lck.table import Lock, Owner, Result, Table
from tests.harness.function_calls import function_calls
from tests.unit.services.data.lck.support import EX, NO_QUEUE, NOTIFY_HOLDER, ORPHAN, PR, Locks

NODES = (1, 2, 3, 4)


def contents(table):
    return [
        (name, list(one.opens), [(key, lock.number, lock.orphan) for key, lock in one.held.items()],
         list(one.waiting))
        for name, one in table.resources.items()
    ]  # fmt: skip


def history(seed, table, expire):
    """Return all that members learn from random operations, between which `table` sweeps a little."""
    choose, seen = random.Random(seed), []
    table.present, table.is_granting = frozenset(NODES), True
    opens, keys = [], []
    for time in range(1, 400):
        nodeid, name = choose.choice(sorted(table.present)), b"%d" % choose.randrange(8)
        kind, key = choose.random(), Key(nodeid, time)
        mine = [one for one in opens if one[1].nodeid == nodeid]
        if kind < 0.2 or not mine:
            seen.append(table.open(name, key, create=choose.random() < 0.6))
            opens.append((name, key))
        elif kind < 0.55:
            name, opened = choose.choice(mine[-4:])
            mode = choose.choice((PR, PR, PR, EX))
            flags = choose.choice((0, 0, NO_QUEUE, ORPHAN, NOTIFY_HOLDER))
            table.request(name, Lock(key, opened, Owner(nodeid, 1, time % 5), 7, mode, flags, time))
            keys.append(key)
        elif kind < 0.8 and keys:
            if (key := choose.choice(keys[-12:])).nodeid in table.present:
                (table.unlock if kind < 0.72 else table.escalate)(key, time)
        elif kind < 0.85:
            table.close(*choose.choice(mine), time)
        elif kind < 0.9:
            table.purge(name, time)
        elif kind < 0.95:
            table.present = frozenset(choose.sample(NODES, choose.randint(2, 4)))
            table.set_granting(time, allowed=choose.random() < 0.9)
        elif absent := sorted(set(NODES) - table.present):
            expire(table, choose.choice(absent), time)
        pieces = choose.randrange(2)
        if hasattr(table, "sweep"):
            list(islice(table.sweep(), pieces))
        outcomes = [one for one in table.take_outcomes() if one.lock.key.nodeid in table.present]
        seen += [(lock.key, lock.number, result.name) for lock, result in outcomes]
    return seen, [(held.key, by.key) for held, by in table.blocking], table.token_bound(1)


@pytest.mark.parametrize("limit", [12, 1000])
def test_expiry_has_the_results_of_closing_every_handle_at_once(monkeypatch, limit):
    monkeypatch.setattr(table_module, "LCK_LOCKS_MAX", limit)
    for seed in range(40):
        lazy, eager = Table(), Table()
        assert history(seed, lazy, Table.expire) == history(seed, eager, Table.leave), seed
        for nodeid in NODES:
            used = {one.name for one, lock in eager if lock.key.nodeid == nodeid}
            assert lazy.names_used_by([nodeid]) == used
        list(lazy.sweep())
        assert lazy.is_swept
        assert (contents(lazy), lazy.opens) == (contents(eager), eager.opens)
        opens = [key for one in eager.resources.values() for key in one.opens]
        assert lazy.nodes_with_opens() == {key.nodeid for key in opens}


def lost_with(count):
    """Return a table in which the lost node 2 holds `count` more resources, and node 1 waits for `r`."""
    locks = Locks(1, 2)
    locks.ask(2, EX)
    locks.ask(1, EX)
    for number in range(count):
        locks.open(2, name := b"%d" % number)
        locks.ask(2, EX, name)
    locks.table.present = frozenset({1})
    locks.table.take_outcomes()
    return locks


def test_loss_of_a_node_runs_no_code_for_locks_without_waiters():
    def calls_for(count):
        locks = lost_with(count)
        doubts = Doubts(locks.table)
        with function_calls("aisexec") as calls:
            doubts.on_transitional([2], [1])
            doubts.on_regular()
            locks.table.set_granting(5000, allowed=True)
            assert locks.table.count_held_by(2) == count + 1
            locks.table.expire(2, 5000)
        assert b"7" in doubts
        assert locks.ends() == [(1, Result.GRANTED)]
        return calls.total()

    assert calls_for(10) == calls_for(1000)


def test_limits_do_not_count_what_an_expired_node_had():
    for has in (Table.has_locks, Table.has_opens, Table.has_resources, Table.has_in_use):
        table = lost_with(100).table
        table.expire(2, 5000)
        assert not has(table, 90)
        assert len(table.locks) > 80, "only as much is swept as the answer needs"
        assert [has(table, 2), has(table, 1)] == [False, True]


def test_release_is_linear_in_the_readers_that_wait_behind_those_of_a_lost_node():
    class Members(frozenset):
        asked = 0

        def __contains__(self, nodeid):
            self.asked += 1
            return super().__contains__(nodeid)

    locks = Locks(1, 2, 3)
    held = locks.ask(1, EX)
    for nodeid in [2] * 300 + [3] * 300:
        locks.ask(nodeid, PR)
    locks.table.present = members = Members({1, 3})
    assert locks.unlock(held) == [(3, Result.GRANTED)] * 300
    assert members.asked <= 2 * 600
