"""Checks on random scripts that aisexec decides quorum as corosync-vqsim does.

AISEXEC_VQSIM=600 runs seeds 0 to 599 instead of the default 24, and AISEXEC_VQSIM_SEED=N runs one seed.
"""

from __future__ import annotations

import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from tests.quorum.compare import disagreement
from tests.quorum.scripts import FEATURES, make_script
from tests.quorum.vqsim import PROGRAM

pytestmark = pytest.mark.tier("ci")

SCRIPTS = int(os.environ.get("AISEXEC_VQSIM", "24"))
AT_ONCE = 12
"""vqsim mostly waits, so many instances can run in parallel."""


def seeds() -> list[int]:
    """Return the seeds of the scripts to run."""
    if one := os.environ.get("AISEXEC_VQSIM_SEED"):
        return [int(one)]
    return list(range(SCRIPTS))


@pytest.mark.skipif(shutil.which(PROGRAM) is None, reason="needs package corosync-vqsim")
@pytest.mark.timeout(240 + 2 * SCRIPTS)  # All attempts at one script with a device take up to 150 s.
@pytest.mark.alone  # vqsim runs in real time, and its quorum device times out after 0.3 s.
def test_same_decisions(tmp_path: Path) -> None:
    def judge(seed: int) -> str:
        directory = tmp_path / str(seed)
        directory.mkdir()
        return disagreement(make_script(seed), directory)

    with ThreadPoolExecutor(AT_ONCE) as pool:
        differences = [text for text in pool.map(judge, seeds()) if text]
    assert not differences, "\n\n".join(differences)


def test_every_feature_is_among_the_scripts() -> None:
    assert {make_script(seed).feature for seed in range(24)} == set(FEATURES)
