"""The shards of tier `ci` lose no test, and `.ci/run` can reach each of them."""

import re
import subprocess
import sys
from collections import Counter
from types import SimpleNamespace

import pytest

from tests.harness import shards
from tests.harness.shards import BASE, NUMBERED, ROOT, SHARDS


def collected(*options):
    command = [sys.executable, "-m", "pytest", "--collect-only", "-q", "-p", "no:cacheprovider", *options]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=True)
    return Counter(line for line in done.stdout.splitlines() if line.startswith("tests/") and "::" in line)


@pytest.mark.tier("ci")
@pytest.mark.timeout(900)
def test_shards_together_are_exactly_the_tier():
    """Each part is collected as `.ci/run` collects it: `make test`, and then what tier `ci` adds."""
    parts = [collected("--tier=ci", "--from-tier=ci", f"--shard={shard}") for shard in SHARDS]
    assert all(parts)
    assert sum(parts, collected("--tier=test")) == collected("--tier=ci")


def test_hosted_workflow_runs_every_shard():
    workflow = (ROOT / ".github/workflows/ci.yml").read_text()
    assert re.search(r"shard: \[(.*)\]", workflow)[1].split(", ") == list(SHARDS)
    assert "run: .ci/run ${{ matrix.shard }}" in workflow


def test_commits_choose_every_numbered_shard():
    assert {shards.chosen_by(f"{commit:040x}") for commit in range(100)} == set(NUMBERED)


def test_files_of_the_base_shard_exist():
    assert [pattern for pattern in shards.BASE_FILES if not any(ROOT.glob(pattern))] == []


def test_marked_test_is_in_the_base_shard_and_its_neighbour_is_not():
    def item(marks):
        return SimpleNamespace(nodeid="tests/cluster/test_new.py::test_it", get_closest_marker=marks.get)

    assert shards.shard_of(item({"previous_release": True}), shards.CI_RANK) == BASE
    assert shards.shard_of(item({}), shards.CI_RANK) in NUMBERED


def test_each_shard_gets_its_share_of_real_and_of_simulated_time():
    real = {f"tests/cluster/test_{number}.py": 1.0 + number % 30 for number in range(200)}
    simulated = {f"tests/sim/test_{number}.py": 1.0 + number % 7 for number in range(200)}
    placed = shards.distribute(real | simulated)
    for times in (real, simulated):
        loads = [sum(times[file] for file in times if placed[file] == shard) for shard in NUMBERED]
        assert max(loads) - min(loads) <= 1.0


def test_unknown_shard_is_refused():
    with pytest.raises(pytest.UsageError, match="one or more of base, 1, 2"):
        shards.parse_shards("base,99")


def test_recorded_times_leave_out_the_base_shard(tmp_path):
    report = tmp_path / "report.xml"
    report.write_text(
        '<testsuite><testcase classname="tests.sim.test_a" time="1.5"/>'
        '<testcase classname="tests.sim.test_a.TestMore" time="2"/>'
        '<testcase classname="tests.sim.test_a" time="9">'
        '<properties><property name="shard" value="base"/></properties></testcase></testsuite>'
    )
    assert shards.measured_times([report]) == {"tests/sim/test_a.py": 3.5}


@pytest.mark.tier("ci")
def test_recent_files_are_newest_first(tmp_path):
    def git(*arguments):
        identity = ["-c", "user.name=Test", "-c", "user.email=test@example.org"]
        subprocess.run(["git", *identity, *arguments], cwd=tmp_path, check=True, capture_output=True)

    git("init")
    (tmp_path / "tests").mkdir()
    for file in ("tests/test_edited.py", "tests/test_old.py", "README.md", "tests/test_new.py"):
        (tmp_path / file).touch()
        git("add", file)
        git("commit", "-m", file)
    (tmp_path / "tests/test_edited.py").write_text("\n")
    (tmp_path / "tests/test_added.py").touch()
    expected = [f"tests/test_{name}.py" for name in ("added", "edited", "new", "old")]
    assert shards.recent_files(tmp_path) == expected


def test_only_recent_files_are_collected():
    recent = shards.Recent(["tests/unit/test_new.py"], {})
    assert recent.pytest_ignore_collect(ROOT / "tests/unit/test_old.py")
    assert not recent.pytest_ignore_collect(ROOT / "tests/unit/test_new.py")


def test_recent_test_starts_only_if_it_can_end_in_time():
    def starts(file, at):
        now[0] = at
        try:
            recent.pytest_runtest_setup(SimpleNamespace(path=ROOT / file))
        except pytest.skip.Exception:
            return False
        return True

    now = [0.0]
    recent = shards.Recent([], {"begun": 200.0, "long": 200.0}, clock=lambda: now[0])
    assert starts("begun", at=100)
    assert not starts("long", at=101)
    assert starts("begun", at=240)
    assert starts("new", at=240)
    assert not starts("begun", at=241)
