"""`make release-check` passes only if each of its parts has really run and passed."""

import re
import sys
from fnmatch import fnmatch

import pytest

from aisexec_tools.sim.outcome import Outcome
from aisexec_tools.sim.plans.faults import PROFILES
from tests.release_check import seeds
from tests.release_check.parts import INTEGRATIONS, UPGRADE, parts_for
from tests.release_check.runner import ROOT, Part, run_parts

pytestmark = pytest.mark.tier("ci")


def test_failed_part_stops_only_the_parts_that_need_it(tmp_path, capsys):
    parts = {
        "package": Part(["sh", "-c", "echo no compiler >&2; exit 1"]),
        "upgrade": Part(["true"], needs=("package",)),
        "simulations": Part(["true"]),
    }
    assert not run_parts(parts, list(parts), tmp_path)
    lines = capsys.readouterr().out.splitlines()
    assert [line.partition(" min  ")[2] for line in lines[1:-1]] == [
        "FAILED, see package.log",
        "NOT RUN, because package failed",
        "passed",
        "1 of 3 parts passed",
    ]
    assert lines[-1].endswith('make release-check PARTS="package upgrade"')
    assert (tmp_path / "package.log").read_text() == "no compiler\n"


def test_one_part_runs_with_only_what_it_needs(tmp_path):
    parts = {"ci": Part(["false"]), "package": Part(["true"]), "upgrade": Part(["true"], ("package",))}
    assert run_parts(parts, ["upgrade"], tmp_path)
    assert {log.stem for log in tmp_path.iterdir()} == {"package", "upgrade"}


def test_skipped_case_does_not_pass(tmp_path, capsys):
    file = tmp_path / "test_peer.py"
    file.write_text("import pytest\ndef test_peer(): pytest.skip('needs booth')\n")
    part = Part([sys.executable, "-m", "pytest", "-c", "/dev/null", f"--rootdir={tmp_path}", str(file)])
    assert not run_parts({"peers": part._replace(is_pytest=True)}, ["peers"], tmp_path)
    assert "INCOMPLETE, 1 skipped: needs booth" in capsys.readouterr().out


def test_named_cases_exist():
    for case in (*UPGRADE, *INTEGRATIONS):
        file, _, function = case.partition("[")[0].partition("::")
        assert f"\ndef {function}(" in (ROOT / "tests/drop_in" / file).read_text(), case


def on_demand():
    """Return the folders and file patterns that tests/README.md names as running only on demand."""
    section = (ROOT / "tests/README.md").read_text().partition("## Tests that run on demand")[2]
    rows = (line for line in section.partition("\n## ")[0].splitlines() if line.startswith("|"))
    names = [name for row in rows for name in re.findall(r"`(tests/\w+/|test_[\w*]+\.py)`", row)]
    return [f"{name}*" if name.endswith("/") else f"tests/drop_in/{name}" for name in names]


def test_each_test_file_has_a_gate_or_is_named_as_running_on_demand():
    arguments = [argument for part in parts_for("f0524401").values() for argument in part.command]
    whole = [argument for argument in arguments if argument.startswith("tests/") and "::" not in argument]
    patterns = [*whole, *(f"{folder}/*" for folder in whole), *on_demand()]
    files = [path.relative_to(ROOT).as_posix() for path in ROOT.glob("tests/**/test_*.py")]
    assert [file for file in files if not any(fnmatch(file, pattern) for pattern in patterns)] == []


def test_tests_that_are_named_as_running_on_demand_exist():
    assert [pattern for pattern in on_demand() if not any(ROOT.glob(pattern))] == []


def test_all_shards_gate_a_release():
    assert parts_for("f0524401")["ci"].command == [str(ROOT / ".ci/run"), "all"]


def test_commit_decides_the_seeds():
    one, other = parts_for("f0524401"), parts_for("cf7710c8")
    assert {name for name in one if one[name] != other[name]} == {
        "year-postgresql",
        "year-patroni",
        "simulations",
    }


def test_seeds_cover_all_profiles_within_their_budget_and_report_a_failure(monkeypatch, capsys):
    played = []

    def work(jobs, limit):
        played.extend(jobs)
        return [Outcome(job, "lost a key" * (job.seed == 101), "", 3, 0, 0.0, seconds=1.0) for job in jobs]

    monkeypatch.setattr("aisexec_tools.sim.main.work", work)
    assert not seeds.simulate(seeds.jobs_from(100), len(PROFILES), processes=1)
    assert [job.profile for job in played] == list(PROFILES)
    assert "FAILED: aisexec-sim --seed 101 --profile calm\n  lost a key" in capsys.readouterr().out
