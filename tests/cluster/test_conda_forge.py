"""Runs a pair of nodes on the newest Python of conda-forge, whose `os` module lacks newer system calls."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.conftest import need
from tests.harness.other_pythons import checkout_for_conda_forge
from tests.harness.released import BUILD_TIMEOUT
from tests.harness.shared.installation_failover import run_failover

pytestmark = pytest.mark.tier("all")


@pytest.mark.timeout(BUILD_TIMEOUT)
def test_failover_hook_fence_agent_lock_and_alert(tmp_path: Path) -> None:
    need("aa")
    run_failover(checkout_for_conda_forge(), tmp_path)
