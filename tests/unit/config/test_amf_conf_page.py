"""docs/reference/amf-conf.md describes exactly the keys that the parsers accept."""

from __future__ import annotations

import pytest

from docs.generate import amf_conf


def test_page_is_current() -> None:
    text = amf_conf.PAGE.read_text("utf-8")
    assert amf_conf.updated(text) == text, "run python -m docs.generate.amf_conf"


def test_manual_page_is_current() -> None:
    text = amf_conf.manual(amf_conf.PAGE.read_text("utf-8"))
    assert amf_conf.MANUAL.read_text("utf-8") == text, "run python -m docs.generate.amf_conf"


def test_manual_page_has_every_key_and_no_markdown() -> None:
    text = amf_conf.MANUAL.read_text("utf-8")
    keys = {name.split()[0] for name in (*amf_conf.OPTIONS, *amf_conf.SERVICE, *amf_conf.ALERT)}
    assert {key for key in keys if f".TP\n\\fB{key} = " not in text} == set()
    assert [mark for mark in ("](", "**", "<!--", r"\(ga", "\n|", "\n#") if mark in text] == []


def test_undocumented_key_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(amf_conf, "SERVICE_KEYS", (*amf_conf.SERVICE_KEYS, "priority"))
    with pytest.raises(ValueError, match="priority"):
        amf_conf.updated(amf_conf.PAGE.read_text("utf-8"))


def test_removed_key_is_found(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(amf_conf, "SERVICE_KEYS", set(amf_conf.SERVICE_KEYS) - {"failback"})
    with pytest.raises(ValueError, match="failback"):
        amf_conf.updated(amf_conf.PAGE.read_text("utf-8"))
