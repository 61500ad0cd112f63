"""Checks model/ledger.pml with spin: the invariants hold, and each rule is needed for one of them."""

import re
import shutil
import subprocess
from pathlib import Path

import pytest

MODEL = Path(__file__).parents[2] / "model" / "ledger.pml"

pytestmark = [
    pytest.mark.skipif(not (shutil.which("spin") and shutil.which("gcc")), reason="needs spin and gcc"),
    pytest.mark.timeout(600),
]


def in_ci(options):
    return pytest.param(options)


def outside_ci(options):
    return pytest.param(options, marks=pytest.mark.more)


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
    outside_ci("DEVICE HOLDER FENCING"),
    outside_ci("TWO_NODE HOLDER PRIVILEGE=UNLEASED"),
    outside_ci("TWO_NODE ADMIN"),
    outside_ci("THREE HOLDER FAULTS=1"),
    outside_ci("THREE HOLDER PRIVILEGE=LONG FAULTS=0"),
]

BROKEN = [
    outside_ci("WITHOUT=QUORUM DEVICE ADMIN"),
    outside_ci("WITHOUT=INFORMED THREE HOLDER FAULTS=0"),
    outside_ci("WITHOUT=EXCLUSIVE DEVICE HOLDER"),
    outside_ci("WITHOUT=OWN DEVICE HOLDER"),
    outside_ci("WITHOUT=LEASE DEVICE HOLDER PRIVILEGE=LONG"),
    outside_ci("WITHOUT=PROOF DEVICE HOLDER"),
    in_ci("WITHOUT=COVER DEVICE HOLDER PRIVILEGE=UNLEASED"),
    outside_ci("WITHOUT=RETRACT DEVICE HOLDER PRIVILEGE=LONG"),
    outside_ci("WITHOUT=NEW_DISK DEVICE HOLDER PRIVILEGE=UNLEASED"),
    outside_ci("WITHOUT=PERSIST DEVICE ADMIN"),
]


def verify(options, directory):
    """Build spin's verifier for these macros, run it, and return its report."""

    def run(*command):
        done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    run("spin", *(f"-D{option}" for option in options.split()), "-a", shutil.copy(MODEL, directory))
    run("gcc", "-O0", "-w", "-DSAFETY", "-DNOREDUCE", "-DNOFAIR", "-DMEMLIM=4000", "-o", "pan", "pan.c")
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
    rules = set(re.findall(r"RULE\(([A-Z_]+)\)", MODEL.read_text()))
    assert rules == {re.match(r"WITHOUT=(\w+)", case.values[0])[1] for case in BROKEN}
