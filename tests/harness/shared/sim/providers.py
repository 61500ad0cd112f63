"""A fixture that runs the tests of a module with and without a quorum provider."""

from __future__ import annotations

from functools import partial

import pytest

from tests.harness.failover import Failover

WITHOUT = pytest.param(False, id="no provider", marks=pytest.mark.tier("all"))

needs_provider = pytest.mark.parametrize("has_provider", [True], ids=["provider"], indirect=True)
"""Marks a test in which a follower moves a service. test_amf_without_provider.py tests that it does not."""


@pytest.fixture(autouse=True, params=[pytest.param(True, id="provider"), WITHOUT])
def has_provider(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    if not request.param:
        monkeypatch.setattr(request.module, "Failover", partial(Failover, quorum=None))
