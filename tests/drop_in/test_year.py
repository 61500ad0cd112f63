"""No routine command, reboot, power loss or upgrade hurts a database: see tests/drop_in/year/README.md."""

from __future__ import annotations

import os
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.drop_in import debian
from tests.drop_in.deb import package_for, released_package
from tests.harness.pages import ROOT
from tests.harness.released import PREVIOUS

YEARS = {"postgresql": ("1", "2", "3", "4", "5"), "patroni": ("1", "2 --setup third-node", "3")}
"""The seed of each year, with further options."""

YEAR_TIMEOUT = 2400
"""Seconds after which a year is ended, which removes its machines."""


@pytest.mark.timeout(1800 + max(map(len, YEARS.values())) * YEAR_TIMEOUT)
@pytest.mark.parametrize("page", YEARS)
def test_a_year_of_administration(page):
    """The years run side by side, one for each processor. The timeout includes building the packages."""
    if reason := debian.missing():
        pytest.skip(reason)
    released_package(PREVIOUS)
    debian.installed("12", page)
    environment = {**os.environ, "AISEXEC_DEB_12": str(package_for("12"))}

    def play(year):
        words = ["timeout", str(YEAR_TIMEOUT), sys.executable, "-m", "tests.drop_in.year", *year.split()]
        return subprocess.run([*words, "--page", page], cwd=ROOT, env=environment, check=False).returncode

    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        statuses = pool.map(play, YEARS[page])
        failed = [year for year, status in zip(YEARS[page], statuses, strict=True) if status]
    assert not failed, f"to repeat a year, run: python -m tests.drop_in.year {failed[0]} --page {page}"
