"""docs/reference/amf-conf.md describes exactly the keys that the parsers accept."""

from __future__ import annotations

import pytest

from docs.generate import amf_conf


def test_page_is_current() -> None:
    text = amf_conf.PAGE.read_text("utf-8")
    assert amf_conf.updated(text) == text, "run python -m docs.generate.amf_conf"


def test_undocumented_key_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(amf_conf, "SERVICE_KEYS", (*amf_conf.SERVICE_KEYS, "priority"))
    with pytest.raises(ValueError, match="priority"):
        amf_conf.updated(amf_conf.PAGE.read_text("utf-8"))


def test_removed_key_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(amf_conf, "SERVICE_KEYS", set(amf_conf.SERVICE_KEYS) - {"failback"})
    with pytest.raises(ValueError, match="failback"):
        amf_conf.updated(amf_conf.PAGE.read_text("utf-8"))
