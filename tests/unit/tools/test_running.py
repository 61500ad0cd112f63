"""A command compares its version with the daemon's by number, and not as text."""

from contextlib import nullcontext

import pytest

from aisexec_tools.common import running


@pytest.mark.parametrize(
    ("daemon", "command", "is_too_old"),
    [("1.9.0", "1.10.0", True), ("1.10.0", "1.9.0", False), ("1.10.0", "1.10.0", False)],
)
def test_only_an_older_daemon_is_too_old(monkeypatch, daemon, command, is_too_old):
    monkeypatch.setattr(running.cmap, "Handle", lambda: nullcontext({running.KEY: daemon}))
    assert ("too old" in running.advice(command)) == is_too_old
