"""The back-off of work queues."""

from libais.msg._backoff import to_backoff, to_delay


def test_backoff_doubles_up_to_its_limit():
    backoff = to_backoff(1.5, 10)
    assert [backoff.after(deliveries) for deliveries in (1, 2, 3, 4, 2**31)] == [1.5, 3, 6, 10, 10]


def test_delay_is_rounded_up():
    assert [to_delay(seconds, "") for seconds in (0, 1e-9, 0.0011, 2)] == [0, 1, 2, 2000]
