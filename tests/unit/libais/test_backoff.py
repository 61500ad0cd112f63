"""The back-off of work queues."""

import pytest

from libais.msg._backoff import DEFAULT_BACKOFF, to_backoff, to_delay


def test_backoff_doubles_up_to_its_limit():
    backoff = to_backoff(1.5, 10)
    assert [backoff.after(deliveries) for deliveries in (1, 2, 3, 4, 2**31)] == [1.5, 3, 6, 10, 10]


@pytest.mark.parametrize(
    ("first", "longest", "delays"),
    [
        (DEFAULT_BACKOFF, 3600, [1, 2, 60]),
        (DEFAULT_BACKOFF, 10, [1, 2, 10]),
        (DEFAULT_BACKOFF, 0.5, [0.5, 0.5, 0.5]),
        (1, 3600, [1, 2, 3600]),
    ],
)
def test_only_the_default_backoff_ends_at_a_minute(first, longest, delays):
    assert [to_backoff(first, longest).after(deliveries) for deliveries in (1, 2, 20)] == delays


def test_delay_is_rounded_up():
    assert [to_delay(seconds, "") for seconds in (0, 1e-9, 0.0011, 2)] == [0, 1, 2, 2000]
