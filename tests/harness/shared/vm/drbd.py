"""What tests/vm/test_drbd.py shares with other tests."""

from __future__ import annotations

from tests.vm.machine import Guest


class Tail:
    """What a guest logs from now on."""

    def __init__(self, guest: Guest) -> None:
        self._guest = guest
        self._start = len(guest.log())

    def __str__(self) -> str:
        return self._guest.log()[self._start :]

    def time_of(self, text: str) -> str:
        """Return the host's time of the first line with that text, in a form that can be compared."""
        lines = [line for line in str(self).splitlines() if text in line]
        assert lines, f"{self._guest} has not logged {text!r}"
        return lines[0].split()[0]

    def assert_order(self, *texts: str) -> None:
        times = [self.time_of(text) for text in texts]
        assert times == sorted(times), list(zip(times, texts, strict=True))
