"""The year of tests/drop_in/test_year.py draws every command that it should, and its checks find faults."""

import re

import pytest

from aisexec_tools.aisctl.main import COMMANDS
from tests.drop_in.year import acts, checks
from tests.drop_in.year.checks import Seen
from tests.drop_in.year.client import Pause
from tests.harness.pages import ROOT

MACHINES = {"alpha": Seen(True, True, "primary"), "beta": Seen(True, False, "replica")}
STATUS = {
    "here": "alpha",
    "nodes": [{"name": "alpha", "state": "online"}, {"name": "beta", "state": "online"}],
    "services": [{"name": "db", "state": "healthy", "active": ["alpha"], "standby": ["beta"]}],
}


def test_each_command_is_drawn_or_has_a_reason_why_not():
    drawn = {command for act in acts.ACTS for command in act.commands}
    listed = [*drawn, *acts.NOT_DRAWN, *acts.CHANGE_NOTHING]
    assert sorted(listed) == sorted(words for words, (place, _) in COMMANDS.items() if place)


@pytest.mark.parametrize("seed", [1, 2])
@pytest.mark.parametrize("page", acts.ACTS_OF_PAGE)
def test_a_seed_decides_the_order_and_leaves_no_act_out(page, seed):
    year = acts.draw(page, seed, 30)
    assert year == acts.draw(page, seed, 30) != acts.draw(page, seed + 2, 30)
    assert set(year) >= set(acts.ACTS_OF_PAGE[page])


def test_the_readme_states_the_limit_of_each_act():
    page = (ROOT / "tests/drop_in/year/README.md").read_text()
    rows = re.findall(r"^\| (\d+) s \| (.*) \|$", page, re.M)
    stated = {name: int(limit) for limit, names in rows for name in re.findall(r"`(\w+)`", names)}
    played = (*acts.ACTS, *acts.PATRONI_ACTS, *acts.FROM_PREVIOUS_RELEASE)
    assert set(stated.items()) == {(act.name, act.limit) for act in played}


def test_a_lost_row_is_found():
    checks.check_rows([1, 3], [1, 2, 3])
    with pytest.raises(AssertionError, match="1 acknowledged rows are lost"):
        checks.check_rows([1, 2, 3], [1, 3])


def test_only_a_deliberate_stop_excuses_a_pause():
    assert checks.check_pauses([Pause(100, 160)], [Pause(0, 50), Pause(99, 150)], 10) == 10
    with pytest.raises(AssertionError, match=r"paused for 11\.0 s"):
        checks.check_pauses([Pause(100, 161)], [Pause(0, 50), Pause(99, 150)], 10)


@pytest.mark.parametrize(
    "beta",
    [
        Seen(True, False, "primary"),
        Seen(True, True, "replica"),
        Seen(True, False, ""),
        Seen(False, False, "replica"),
    ],
)
def test_a_wrong_status_is_found(beta):
    assert not checks.disagreement(STATUS, MACHINES)
    assert checks.disagreement(STATUS, MACHINES | {"beta": beta})


@pytest.mark.parametrize(
    ("time", "text"),
    [(50, "service move db, by root"), (107, "service move db, by root"), (99, "service move db")],
)
def test_a_pause_without_its_cause_is_found(time, text):
    cause = acts.by_root("service move")
    checks.check_history([Pause(100, 104)], [], cause)
    checks.check_history([Pause(100, 106)], [{"time": 99, "text": "service move db, by root"}], cause)
    with pytest.raises(AssertionError, match="no entry matches"):
        checks.check_history([Pause(100, 106)], [{"time": time, "text": text}], cause)


@pytest.mark.parametrize("text", ["joined by beta", "fenced by alpha (operator): powered off with fence_lab"])
def test_only_a_lost_node_explains_the_pause_before_a_second_power_loss(text):
    (cause,) = (act.cause for act in acts.ACTS if act.name == "start_alone")
    fence = "fenced by alpha (node lost): powered off with fence_lab"
    checks.check_history([Pause(100, 107)], [{"time": 106, "text": fence}], cause)
    with pytest.raises(AssertionError, match="no entry matches"):
        checks.check_history([Pause(100, 107)], [{"time": 106, "text": text}], cause)
