"""The checkers of the key-value store accept good histories and reject bad ones."""

import pytest

from aisexec_ipc import kv
from aisexec_ipc.kv import Error
from aisexec_tools.sim.cluster.history import Violation
from aisexec_tools.sim.services.kv import CHECKERS, serving
from aisexec_tools.sim.services.kv.calls import Observed
from tests.harness.shared.sim.bad_kv_histories import (
    BAD,
    COMPACT,
    FIRST,
    HELD,
    LEASED,
    ONE,
    REFUSED,
    SECOND,
    TWO,
    call,
    failed_put,
    get,
    put,
    renew,
    status,
    swap,
    watch,
)

JUMPED = 2 + kv.REVISION_JUMP


GOOD = {
    "old revision": [*TWO, get(3, 3, FIRST, old=2), swap(4, False)],
    "concurrent read": [*ONE, put(2, SECOND, took=2), get(3, 2, FIRST, node=2)],
    "timeout that took effect": [*ONE, failed_put(2, Error.TIMEOUT), get(3, 2, FIRST), get(4, 3, SECOND)],
    "timeout that did not": [*ONE, failed_put(2, Error.TIMEOUT), get(3, 2, FIRST)],
    "lost connection": [*ONE, failed_put(2, None), get(4, 3, SECOND)],
    "restart": [*ONE, get(3, 3, FIRST)],
    "go-on": [*ONE, get(3, JUMPED, FIRST)],
    "compaction": [*TWO, COMPACT, REFUSED],
    "lease runs out": [*HELD, renew(3), get(7.5, 2, LEASED), get(8.5, 3), renew(9, 0, 3)],
    "lease is revoked": [*HELD, call(2, kv.Revoke(7), 3, kv.Done()), get(3, 3)],
    "watch": [put(3, FIRST), put(4, SECOND), watch([FIRST], [SECOND]), status(9, 3)],
}


@pytest.mark.parametrize("name", GOOD)
def test_good_history_passes(name):
    for checker in CHECKERS:
        checker.judge(Observed(GOOD[name], serves_from=20.0))


@pytest.mark.parametrize("name", BAD)
def test_bad_history_is_rejected(name):
    checker, calls = BAD[name]
    with pytest.raises(Violation, match=checker.PROPERTY):
        checker.judge(Observed(calls, serves_from=20.0))


def test_pause_excuses_a_late_answer_only_on_its_own_node():
    serving.judge(Observed([put(1, FIRST, took=9)], pauses=[(2, 10, 1)]))
    with pytest.raises(Violation, match="has no answer"):
        serving.judge(Observed([put(1, FIRST, took=9)], pauses=[(2, 10, 2)]))
