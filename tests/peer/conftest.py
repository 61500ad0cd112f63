"""Fixtures for tests that must pass against both corosync and aisexec."""

import pytest

from tests.conftest import need, variant


@pytest.fixture(scope="module", params=[variant("ss"), "aa"])
def mix(request):
    """Return the kinds of nodes. Module scope lets one ring serve all tests before the next is started."""
    return request.param


@pytest.fixture
def node(mix, rings):
    """Return node 1 of a two-node ring."""
    need(mix)
    return rings.get(mix, "udpu")[1]
