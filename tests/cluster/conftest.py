"""Provides the shared three-node ring that most tests in this folder use."""

import pytest

from tests.conftest import need


@pytest.fixture
def ring(rings):
    need("aaa")
    return rings.get("aaa", "udpu")
