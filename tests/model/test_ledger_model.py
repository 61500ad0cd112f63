"""Checks the models with spin: the invariants hold, and each rule is needed for one of them."""

import re
import shutil
import subprocess
from itertools import permutations
from pathlib import Path

import pytest

MODEL = Path(__file__).parent / "ledger.pml"
TABLES = MODEL.with_name("tables.pml")
DISK = MODEL.with_name("disk.pml")
REVERTED = MODEL.with_name("reverted.pml")
SPLIT = MODEL.with_name("split.pml")
CATCHUP = MODEL.with_name("catchup.pml")
VIEWS = MODEL.with_name("views.pml")
VOTERS = MODEL.with_name("voters.pml")
SUCCESSION = MODEL.with_name("succession.pml")

pytestmark = [
    pytest.mark.skipif(not (shutil.which("spin") and shutil.which("gcc")), reason="needs spin and gcc"),
    pytest.mark.timeout(600),
]


def in_ci(options):
    return pytest.param(options, marks=pytest.mark.tier("ci"))


def outside_ci(options):
    return pytest.param(options, marks=pytest.mark.tier("all"))


CORRECT = [
    in_ci("DEVICE HOLDER PRIVILEGE=UNLEASED FAULTS=1"),
    in_ci("TWO_NODE DURABLE"),
    in_ci("THREE HOLDER FAULTS=0"),
    *(
        outside_ci(f"{topology} {subject}")
        for topology in ("DEVICE", "FOREIGN")
        for subject in ("HOLDER PRIVILEGE=UNLEASED", "DURABLE", "ADMIN")
    ),
    outside_ci("DEVICE HOLDER PRIVILEGE=LONG"),
    outside_ci("DEVICE HOLDER LINGERING"),
    outside_ci("DEVICE HOLDER FENCING"),
    outside_ci("DEVICE HOLDER SELF_FENCING FAULTS=2"),
    outside_ci("TWO_NODE HOLDER PRIVILEGE=UNLEASED"),
    outside_ci("TWO_NODE ADMIN"),
    outside_ci("THREE HOLDER FAULTS=1"),
    outside_ci("THREE HOLDER PRIVILEGE=LONG FAULTS=0"),
]

BROKEN = [
    outside_ci("WITHOUT=QUORUM DEVICE ADMIN"),
    outside_ci("WITHOUT=INFORMED THREE HOLDER FAULTS=0"),
    outside_ci("WITHOUT=EXCLUSIVE TWO_NODE HOLDER"),
    outside_ci("WITHOUT=OWN DEVICE HOLDER"),
    outside_ci("WITHOUT=LEASE DEVICE HOLDER PRIVILEGE=LONG"),
    outside_ci("WITHOUT=PROOF DEVICE HOLDER"),
    in_ci("WITHOUT=COVER DEVICE HOLDER PRIVILEGE=UNLEASED"),
    outside_ci("WITHOUT=RETRACT DEVICE HOLDER PRIVILEGE=LONG"),
    outside_ci("WITHOUT=NEW_DISK DEVICE HOLDER PRIVILEGE=UNLEASED"),
    outside_ci("WITHOUT=UNCONFIRMED DEVICE HOLDER PRIVILEGE=LONG FAULTS=1"),
    outside_ci("WITHOUT=PERSIST DEVICE ADMIN"),
    outside_ci("WITHOUT=WATCHDOG DEVICE HOLDER SELF_FENCING FAULTS=2"),
    outside_ci("WITHOUT=LEAVE TWO_NODE DURABLE"),
    outside_ci("WITHOUT=TURNS DEVICE HOLDER LINGERING"),
    outside_ci("WITHOUT=BREAK DEVICE HOLDER LINGERING"),
    outside_ci("WITHOUT=OVERLAP DEVICE HOLDER LINGERING"),
]


def rules_of(model):
    return sorted(set(re.findall(r"RULE\(([A-Z_]+)\)", model.read_text())))


def verify(options, directory, model=MODEL):
    """Build spin's verifier for these macros, run it, and return its report."""

    def run(*command):
        done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    run("spin", *(f"-D{option}" for option in options.split()), "-a", shutil.copy(model, directory))
    run("gcc", "-O1", "-w", "-DSAFETY", "-DNOREDUCE", "-DNOFAIR", "-DMEMLIM=4000", "-o", "pan", "pan.c")
    return run("./pan", "-E", "-w22", "-m3000000")


@pytest.mark.parametrize("options", CORRECT)
def test_invariants_hold_in_every_state(options, tmp_path):
    report = verify(options, tmp_path)
    assert "errors: 0" in report
    assert not re.search("Search not completed|depth too small|out of memory", report)


@pytest.mark.parametrize("options", BROKEN)
def test_removing_a_rule_breaks_an_invariant(options, tmp_path):
    assert "assertion violated" in verify(options, tmp_path)


def test_every_rule_has_a_counterexample():
    assert set(rules_of(MODEL)) == {re.match(r"WITHOUT=(\w+)", case.values[0])[1] for case in BROKEN}


@pytest.mark.parametrize(
    "options",
    [
        in_ci("RINGS=2 LONG=5"),
        outside_ci("RINGS=2 LONG=5 SHARING"),
        outside_ci("RINGS=3 LONG=5"),
        outside_ci("RINGS=3 LONG=5 LOWERED"),
    ],
)
def test_merges_and_reports_keep_one_holder(options, tmp_path):
    report = verify(options, tmp_path, TABLES)
    assert "errors: 0" in report
    assert not re.search("Search not completed|depth too small|out of memory", report)


@pytest.mark.tier("all")
@pytest.mark.parametrize("rule", rules_of(TABLES))
def test_removing_a_rule_for_tables_gives_two_holders(rule, tmp_path):
    assert "assertion violated" in verify(f"RINGS=3 LONG=5 LOWERED WITHOUT={rule}", tmp_path, TABLES)


@pytest.mark.tier("all")
@pytest.mark.parametrize("options", ["", "PAIR", *(f"WITHOUT={rule}" for rule in rules_of(SPLIT))])
def test_split_keeps_one_holder_only_with_all_its_rules(options, tmp_path):
    report = verify(options, tmp_path, SPLIT)
    assert ("assertion violated" if "WITHOUT" in options else "errors: 0") in report
    assert "WITHOUT" in options or not re.search("Search not completed|depth too small", report)


@pytest.mark.tier("ci")
@pytest.mark.parametrize("options", ["", *(f"WITHOUT={rule}" for rule in rules_of(DISK))])
def test_file_is_as_safe_as_an_atomic_write_only_with_all_its_rules(options, tmp_path):
    assert ("assertion violated" if options else "errors: 0") in verify(options, tmp_path, DISK)


@pytest.mark.tier("all")
@pytest.mark.parametrize("options", ["", *(f"WITHOUT={rule}" for rule in rules_of(REVERTED))])
def test_lease_is_awaited_after_a_rollback_only_with_all_its_rules(options, tmp_path):
    assert ("assertion violated" if options else "errors: 0") in verify(options, tmp_path, REVERTED)


@pytest.mark.tier("all")
def test_one_partition_acts_with_last_man_standing(tmp_path):
    report = verify("RINGS=4 FAULTS=1", tmp_path, SUCCESSION)
    assert "errors: 0" in report
    assert not re.search("Search not completed|depth too small|out of memory", report)
    assert "assertion violated" in verify("RINGS=3 FAULTS=0 WITHOUT=SUCCESSION", tmp_path, SUCCESSION)


@pytest.mark.tier("all")
def test_one_partition_acts_after_an_operator_has_lowered_the_quorum(tmp_path):
    report = verify("BY_HAND RINGS=3 FAULTS=1", tmp_path, SUCCESSION)
    assert "errors: 0" in report
    assert not re.search("Search not completed|depth too small|out of memory", report)
    assert "assertion violated" in verify("BY_HAND RINGS=3 FAULTS=0 WITHOUT=LOWERED", tmp_path, SUCCESSION)


@pytest.mark.tier("all")
@pytest.mark.parametrize(
    ("first", "second"),
    [*permutations(["PLAIN", "GROWN", "WEIGHTED", "STANDING"], 2), *permutations(["GROWN", "DEVICE"])],
)
def test_one_partition_acts_while_the_voters_change(first, second, tmp_path):
    bounds = "CHANGES=2" if "GROWN" in (first, second) else "CHANGES=3 LOSE"
    report = verify(f"RINGS=3 {bounds} FIRST={first} SECOND={second}", tmp_path, VOTERS)
    assert "errors: 0" in report
    assert not re.search("Search not completed|depth too small|out of memory", report)


TIE_BREAKERS = "RINGS=3 CHANGES=2 FIRST=TIE_0 SECOND=TIE_3"


@pytest.mark.tier("all")
def test_one_partition_acts_while_the_tie_breaker_changes(tmp_path):
    report = verify(TIE_BREAKERS, tmp_path, VOTERS)
    assert "errors: 0" in report
    assert not re.search("Search not completed|depth too small|out of memory", report)


@pytest.mark.tier("all")
@pytest.mark.parametrize("rule", rules_of(VOTERS))
def test_removing_a_rule_for_voters_lets_two_partitions_act(rule, tmp_path):
    device = "RINGS=3 CHANGES=2 FIRST=DEVICE SECOND=GROWN"
    settings = {"DECIDER": TIE_BREAKERS, "MIXED": device, "WITNESS": device}
    setting = settings.get(rule, "RINGS=3 CHANGES=3 LOSE FIRST=PLAIN SECOND=WEIGHTED")
    options = f"{setting} WITHOUT={rule}"
    assert "assertion violated" in verify(options, tmp_path, VOTERS)


@pytest.mark.tier("all")
def test_no_committed_change_is_lost_while_the_votes_change(tmp_path):
    report = verify("RINGS=2 CHANGES=3", tmp_path, VIEWS)
    assert "errors: 0" in report
    assert not re.search("Search not completed|depth too small|out of memory", report)
    for rule in rules_of(VIEWS):
        assert "assertion violated" in verify(f"RINGS=2 CHANGES=3 WITHOUT={rule}", tmp_path, VIEWS)


@pytest.mark.tier("all")
def test_no_acknowledged_change_is_lost_while_a_node_catches_up(tmp_path):
    report = verify("RINGS=4", tmp_path, CATCHUP)
    assert "errors: 0" in report
    assert not re.search("Search not completed|depth too small|out of memory", report)
    assert "assertion violated" in verify("RINGS=4 WITHOUT=MEMBER", tmp_path, CATCHUP)
