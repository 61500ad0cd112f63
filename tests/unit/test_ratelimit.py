"""Tests of log rate limiting: once per interval and key, in bounded memory."""

from __future__ import annotations

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from aisexec.totem.anomalies import Anomalies
from aisexec.totem.limits import ANOMALY_LOG_INTERVAL, ANOMALY_SENDERS_MAX
from aisexec.totem.stats import Stats
from aisexec_ipc.limits import CAUSES_MAX
from aisexec_ipc.ratelimit import RateLimit
from aisexec_ipc.server.log import WARNING, LimitedLog


def test_allows_once_per_interval_and_counts_suppressed() -> None:
    limit = RateLimit(10.0)
    assert [limit.allow("a", t) for t in (0.0, 1.0, 9.9, 10.0, 10.1, 20.1)] == [0, None, None, 2, None, 1]


def test_keys_are_independent() -> None:
    limit = RateLimit(10.0)
    assert [limit.allow(key, 0.0) for key in "aba"] == [0, 0, None]


def test_keys_beyond_limit_share_one_entry() -> None:
    limit = RateLimit(10.0, keys_max=2)
    assert [limit.allow(key, 0.0) for key in range(6)] == [0, 0, 0, None, None, None]
    assert limit.allow(7, 10.0) == 0


@example([(0, 0.0), *((key, 0.0) for key in range(2, 9)), (1, 5.0), (1, 5.0)])
@given(st.lists(st.tuples(st.integers(0, 40), st.floats(0, 5)), max_size=300))
def test_memory_is_bounded_and_no_key_is_allowed_twice_per_interval(steps: list[tuple[int, float]]) -> None:
    limit = RateLimit(10.0, keys_max=8)
    now, allowed_at = 0.0, dict[int, float]()
    for key, pause in steps:
        now += pause
        if limit.allow(key, now) is not None:
            assert key not in allowed_at or now - allowed_at[key] >= 10.0
            allowed_at[key] = now
        assert len(limit._entries) <= 9


@pytest.mark.tier("ci")
def test_bad_frames_from_spoofed_senders_do_not_flood_log() -> None:
    stats = Stats()
    anomalies = Anomalies(stats)
    count = 20 * ANOMALY_SENDERS_MAX
    lines = [anomalies.note("magic", f"sender {n}", "bad", 0.0) for n in range(count)]
    assert sum(line is not None for line in lines) <= ANOMALY_SENDERS_MAX
    assert len(anomalies.limit) <= ANOMALY_SENDERS_MAX
    assert stats.dropped == {"magic": count}
    late = anomalies.note("magic", "10.99.0.1", "bad", ANOMALY_LOG_INTERVAL)
    assert late is not None
    assert len(anomalies.limit) <= ANOMALY_SENDERS_MAX


def test_many_distinct_causes_do_not_flood_log(monkeypatch: pytest.MonkeyPatch) -> None:
    now = 0.0
    monkeypatch.setattr("aisexec_ipc.server.log.monotonic", lambda: now)
    lines: list[str] = []
    log = LimitedLog(lambda _, text: lines.append(text))
    for pid in range(50 * CAUSES_MAX):
        log.limited(f"closed {pid}", WARNING, f"client {pid}")
    assert len(lines) == CAUSES_MAX + 1
    assert len(log._limit) <= CAUSES_MAX + 1
    now = 60.0
    log.limited("closed 1000000", WARNING, "later")
    assert lines[-1] == "later"
    assert len(log._limit) == 1
