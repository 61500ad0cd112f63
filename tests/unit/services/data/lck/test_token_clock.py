"""However fast a lone node grants locks, its fencing tokens stay below those of a later takeover."""

from __future__ import annotations

import pytest

from aisexec.services.base.serials import MICROSECOND, Key
from aisexec.services.data.lck.limits import LCK_NUMBERS
from aisexec.services.data.lck.table import Lock, Owner, Table
from aisexec_ipc.layouts.lck import LckMode

START = 1_800_000_000 * 10**9
INTERVAL = 10 * MICROSECOND
MILLISECOND = 1000 * MICROSECOND


def table_of(nodeid: int, time: int, *, is_alone: bool) -> Table:
    table = Table()
    table.present = frozenset({1, 2})
    table.clock.is_alone = is_alone
    table.open(b"r", Key(nodeid, 0), create=True)
    table.set_granting(time, allowed=True)
    return table


def grant(table: Table, nodeid: int, time: int) -> int:
    lock = Lock(Key(nodeid, 1), Key(nodeid, 0), Owner(nodeid, 1, 1), 7, LckMode.EXCLUSIVE, 0, time)
    table.request(b"r", lock)
    table.unlock(lock.key, time)
    return lock.number


@pytest.mark.parametrize("shared_grants", [0, 2000])
def test_takeover_follows_a_stream_of_grants(shared_grants):
    first, time = table_of(1, START, is_alone=False), START
    for _ in range(shared_grants):
        time += INTERVAL
        grant(first, 1, time)
    number, horizon = first.number, first.clock.horizon
    first.clock.is_alone = True
    tokens = [grant(first, 1, time + step * INTERVAL) for step in range(2000)]
    assert tokens == sorted(set(tokens))
    second = table_of(2, START, is_alone=True)
    second.number, second.clock.horizon = number, horizon
    second.set_granting(time + 2000 * INTERVAL + 3 * MILLISECOND, allowed=True)
    assert grant(second, 2, time) > first.number, "even for a request from before the takeover"


def test_only_a_grant_that_is_not_ahead_of_the_clock_can_be_retaken():
    table = table_of(1, START, is_alone=True)
    first = grant(table, 1, START)
    assert (table.range_start, table.number) == (first, first + LCK_NUMBERS - 1)
    second = grant(table, 1, START + INTERVAL)
    assert (table.range_start, table.number) == (first, second)
