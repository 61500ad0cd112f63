"""When a repeated read gets its thread."""

from unittest.mock import Mock

from aisexec.host import background_read


def test_read_waits_for_its_interval_and_for_the_previous_read(monkeypatch):
    clock, thread = Mock(), Mock()
    monkeypatch.setattr(background_read, "time", clock)
    monkeypatch.setattr("aisexec.host.memory.threading", Mock(Thread=Mock(return_value=thread)))
    background = background_read.BackgroundRead("test", 5)

    def starts(at, *, is_in_flight=False):
        clock.monotonic.return_value = at
        thread.is_alive.return_value = is_in_flight
        thread.start.reset_mock()
        background.start_if_due(Mock())
        return thread.start.called

    assert [starts(0), starts(4), starts(5), starts(20, is_in_flight=True)] == [True, False, True, False]
    background.postpone()
    thread.start.side_effect = RuntimeError("can't start new thread")
    assert [starts(24), starts(25), starts(26), starts(30)] == [False, True, False, True]
