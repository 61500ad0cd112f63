"""The parts of a release check."""

import subprocess
import sys

from tests.release_check.runner import ROOT, Part

PLACE = ROOT / "build" / "release-check"

YEAR_ACTS = 8
YEAR_TIMEOUT = 1800
"""Seconds after which a short year is ended, which removes its machines."""

SIMULATION_CPU_SECONDS = 600

PAIRS = (
    "tests/sim/test_pairs.py::test_every_event_while_a_defect_lasts",
    "tests/sim/test_planned_pairs.py::test_every_pair_of_planned_steps",
    "tests/sim/test_durable_sequence.py",
    "tests/sim/test_replica_sequence.py",
)

SLOW_FOLDERS = ("tests/unit", "tests/golden", "tests/wire", "tests/sim", "tests/fuzz", "tests/model")
"""The folders whose tests need no cluster."""

NODE_FOLDERS = ("tests/cluster", "tests/peer", "tests/gateway", "tests/quorum")
"""The folders whose tests run real nodes in network namespaces."""

UPGRADE = (
    "test_upgrades.py::test_rolling_upgrade_causes_no_outage",
    "test_mariadb_upgrade.py::test_upgrade_under_a_writer_restarts_no_server_and_loses_no_row",
)

INTEGRATIONS = (
    "test_agents.py::test_server_is_started_restarted_and_stopped_by_its_agent[mysql]",
    "test_alertmanager.py::test_problem_fires_until_its_recovery",
    "test_ansible.py::test_setup_is_healthy_and_repeatable",
    "test_crmsh.py::test_crmsh_manages_the_cluster_life_cycle[aaa]",
    "test_drbd.py::test_drbd_is_promoted_before_it_is_mounted[True]",
    "test_keepalived.py::test_import_places_the_address_as_keepalived_does[haproxy]",
    "test_kubernetes.py::test_power_loss[two-leader]",
    "test_mariadb.py::test_a_replica_becomes_the_primary",
    "test_mariadb.py::test_galera_has_several_primaries",
    "test_pacemaker.py::test_two_nodes[as]",
    "test_package.py::test_takes_the_place_of_corosync",
    "test_paf.py::test_paf_switches_over_fails_over_and_loses_nothing",
    "test_pcs.py::test_links_timers_and_key_change[aaa]",
    "test_qdevice.py::test_device_decides_a_partition[aa]",
    "test_readme.py::test_quick_start",
    "test_redis_replicas.py::test_data_follows_a_move",
    "test_third_party.py::test_notifyd_reports_to_dbus_and_snmp",
    "test_third_party.py::test_exporter_reads_our_tools",
    "test_third_party.py::test_crm_report_collects_the_daemons_state",
    "test_third_party.py::test_sbd_resets_a_machine_whose_daemon_died",
    "test_third_party.py::test_booth_keeps_tickets_in_pacemaker",
)
"""One case in tests/drop_in for each other program that aisexec works with."""

PREPARED = ("images", "package")


def head_commit():
    return subprocess.check_output(["git", "rev-parse", "HEAD"], cwd=ROOT, text=True).strip()


def parts_for(commit):
    """Return the parts by name, in the order in which they run."""
    # The seed is even, so that the year of the pgsql agent begins with an upgrade from the previous release.
    seed = 2 * int(commit[:7], 16)
    return {
        "ci": Part([str(ROOT / ".ci/run"), "all"]),
        "slow-tests": _slow_tests(SLOW_FOLDERS),
        "real-nodes": _slow_tests(NODE_FOLDERS),
        "ordinary": Part(_module("tests.ordinary", "--against=previous", f"--logs={PLACE / 'ordinary'}")),
        "neighbours": Part(_module("tests.ordinary.neighbours", f"--logs={PLACE / 'neighbours'}")),
        "builds": _drop_in(["test_builds.py"], needs=()),
        "images": Part(_module("tests.release_check.prepare", "images")),
        "package": Part(_module("tests.release_check.prepare", "package")),
        "upgrade": _drop_in(UPGRADE),
        "year-postgresql": _year("postgresql", seed),
        "year-patroni": _year("patroni", seed),
        "routine": _drop_in(["test_routine.py"]),
        "integrations": _drop_in(INTEGRATIONS),
        "dist": _drop_in(["test_dist.py", "test_original_documents.py"]),
        "pairs": _pairs(int(commit[:7], 16)),
        "simulations": Part(_module("tests.release_check.seeds", seed, SIMULATION_CPU_SECONDS)),
    }


def _module(name, *arguments):
    return [sys.executable, "-m", name, *map(str, arguments)]


def _drop_in(cases, needs=PREPARED):
    tests = [f"tests/drop_in/{case}" for case in cases]
    return Part(_module("pytest", "--tier=all", "-v", "--durations=0", *tests), needs, is_pytest=True)


def _slow_tests(folders):
    """Tier `ci` is not repeated, and the pairs have a part of their own."""
    options = ["--tier=all", "--from-tier=all", "--all-abilities", "-n", 2, "--dist=loadgroup"]
    return Part(_module("pytest", *options, *(f"--deselect={tests}" for tests in PAIRS), *folders))


def _pairs(number):
    """The seeds 4 and 5 put the primary on different nodes. A check has time for only one of them."""
    command = _module("pytest", "--tier=all", "--from-tier=all", "-n", 2, *PAIRS)
    return Part(["env", f"AISEXEC_PAIRS_SEED={4 + number % 2}", *command], is_pytest=True)


def _year(page, seed):
    command = _module("tests.drop_in.year", seed, "--page", page, "--acts", YEAR_ACTS)
    return Part(["timeout", "--foreground", str(YEAR_TIMEOUT), *command], PREPARED)
