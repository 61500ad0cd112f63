"""Checks how the events of cmap compare."""

from __future__ import annotations

from typing import Any, cast

from libais import cmap


def test_notification_comparison_ignores_the_track() -> None:
    first, second, other = (
        cmap.Notification(key, cmap.TrackEvent.ADD, None, None, cast(Any, object()))
        for key in ("a.b", "a.b", "a.c")
    )
    assert first == second
    assert first != other
    assert hash(first) == hash(second)
    assert "track" not in repr(first)
