"""Checks that events and results work with the `dataclasses` functions."""

from __future__ import annotations

import dataclasses
from typing import Any, cast

import pytest

from libais import cfg, cmap, quorum, votequorum

RECORDS = [
    cfg.LinkStatus, cfg.NodeStatus, cfg.RingStatus, cfg.Shutdown, cmap.Notification, cmap.Value,
    quorum.NodeListChange, quorum.QuorumChange, votequorum.ExpectedVotesChange, votequorum.Info,
    votequorum.NodeListChange, votequorum.QuorumChange,
]  # fmt: skip


@pytest.mark.parametrize("record", RECORDS, ids=lambda each: f"{each.__module__}.{each.__name__}")
def test_records_have_dataclass_fields(record: Any) -> None:
    assert dataclasses.is_dataclass(record)
    assert tuple(field.name for field in dataclasses.fields(record)) == record._fields


def test_asdict_and_replace_work() -> None:
    status = cast(Any, cfg.RingStatus("0 192.0.2.1", "OK"))
    assert dataclasses.asdict(status) == {"name": "0 192.0.2.1", "status": "OK"}
    assert dataclasses.replace(status, status="n3") == cfg.RingStatus("0 192.0.2.1", "n3")


def test_notification_comparison_ignores_the_track() -> None:
    first, second, other = (
        cmap.Notification(key, cmap.TrackEvent.ADD, None, None, cast(Any, object()))
        for key in ("a.b", "a.b", "a.c")
    )
    assert first == second
    assert first != other
    assert hash(first) == hash(second)
    assert "track" not in repr(first)
