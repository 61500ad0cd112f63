"""Every ordinary program is right on this release. See "Ordinary programs" in tests/README.md."""

import pytest

from tests.conftest import need
from tests.ordinary import report
from tests.ordinary.builds import Build
from tests.ordinary.catalogue import PROGRAMS
from tests.ordinary.runner import RIGHT, SCENARIOS, play

pytestmark = [pytest.mark.tier("ci"), pytest.mark.alone]

SAMPLE = {
    "burst": ["publishing_loop"],
    "dependency": ["billing_worker", "serving_tasks", "leading"],
    "restart": ["plain_worker", "serving_threads", "leading_tasks", "task_under_lock", "c_messages"],
    "reload": ["seat_reservation"],
}


def assert_right(scenario, names, directory):
    need("aaa")
    verdicts = play(scenario, names, Build(), Build(), directory)
    others = {name: verdict for name, verdict in verdicts.items() if verdict.word != RIGHT}
    assert not others, f"The logs are in {directory}.\n{report.table({scenario: others})}"


@pytest.mark.parametrize("scenario", SAMPLE)
def test_sample_is_right(scenario, tmp_path):
    assert_right(scenario, SAMPLE[scenario], tmp_path)


@pytest.mark.tier("all")
@pytest.mark.parametrize("scenario", SCENARIOS)
def test_every_program_is_right(scenario, tmp_path):
    assert_right(scenario, list(PROGRAMS), tmp_path)
