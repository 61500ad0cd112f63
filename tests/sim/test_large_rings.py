"""Membership changes in large rings. `make sim` runs larger ones."""

from __future__ import annotations

import pytest

from aisexec_tools.sim.cluster.large import allowed, measure
from tests.conftest import variant


@pytest.mark.parametrize("nodes", [12, variant(32)])
def test_large_rings_change_as_fast_as_their_timeouts_allow(nodes: int) -> None:
    measured, most = measure(nodes), allowed(nodes)
    assert 0 < measured.form <= most.form
    assert 0 < measured.merge <= most.merge
    # No node may be declared dead before the token and consensus timeouts have expired.
    least = most.lose - 2.0
    assert 0.9 * least <= measured.lose <= most.lose
