"""Tests the probes of the machine's abilities, and how a run reports what they find."""

import subprocess
import sys

import pytest

from tests.harness.pages import ROOT

pytestmark = [pytest.mark.tier("ci"), pytest.mark.needs("namespaces", "mounts")]

AS_IN_CONTAINER = ROOT / ".ci/as-in-container"


def in_container(*command):
    return subprocess.run([AS_IN_CONTAINER, *command], cwd=ROOT, capture_output=True, text=True, check=False)


def run_tests(*options):
    names = "real_time_scheduling_is_not_inherited", "nice_value_is_applied_without_real_time"
    names += ("memory_is_locked_and_stays_small",)
    tests = [f"tests/unit/host/test_daemon.py::test_{name}" for name in names]
    limits = "prlimit", "--memlock=65536", "--rtprio=0"
    return in_container(*limits, sys.executable, "-m", "pytest", "-p", "no:cacheprovider", *options, *tests)


def test_container_has_dockers_capabilities_and_no_user_namespaces():
    assert "CapEff:\t00000000a80425fb\n" in in_container("cat", "/proc/self/status").stdout
    assert "not permitted" in in_container("env", "LC_ALL=C", "unshare", "--user", "true").stderr


def test_skips_are_counted_by_reason():
    done = run_tests()
    assert done.returncode == 0, done.stdout
    assert "\nSkipped 2: needs real-time priority\nSkipped 1: needs the right to lock memory\n" in done.stdout


def test_missing_abilities_fail_the_run_that_must_have_all():
    done = run_tests("--all-abilities")
    assert done.returncode == pytest.ExitCode.USAGE_ERROR
    absent = "namespaces, mounts, loop devices, cgroups, priority, locked memory, shared memory"
    assert f"failed: {absent}\n" in done.stderr
