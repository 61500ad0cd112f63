"""Checks a model with spin."""

import re
import shutil
import subprocess

import pytest

NEEDS_SPIN = pytest.mark.skipif(not all(map(shutil.which, ("spin", "gcc"))), reason="needs spin and gcc")


def clauses_of(model):
    return sorted(set(re.findall(r"RULE\(([A-Z_]+)\)", model.read_text())))


def verify(model, options, directory, *, is_large=False):
    """Build spin's verifier for these macros, run it, and return its report.

    A small search takes less time than optimising the verifier would.
    """

    def run(*command):
        done = subprocess.run(command, cwd=directory, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    level, depth = ("-O1", "-m12000000") if is_large else ("-O0", "-m500000")
    run("spin", *(f"-D{option}" for option in options.split()), "-a", shutil.copy(model, directory))
    run("gcc", level, "-w", "-DSAFETY", "-DNOREDUCE", "-DNOFAIR", "-DMEMLIM=4000", "-o", "pan", "pan.c")
    return run("./pan", "-E", "-n", "-w22", depth)


def assert_holds(report):
    assert "errors: 0" in report
    assert not re.search("Search not completed|depth too small|out of memory", report)
