"""The simulated operator: real commands on simulated nodes, and plans that follow the status."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

import pytest

from aisexec.services.disk import engine as disk_monitor
from aisexec_tools.sim.cluster.history import Violation
from aisexec_tools.sim.cluster.run import run, simulation_of
from aisexec_tools.sim.durable import complete_state
from aisexec_tools.sim.operations.logbook import Command, Recovery, Trial
from aisexec_tools.sim.plans.faults import make_plan
from aisexec_tools.sim.plans.plan import OPERATOR_VERBS, PlanError, parse
from tests.harness.pages import ROOT

PLANS = [
    file
    for file in sorted(Path(__file__).with_name("mistakes").glob("*.plan"))
    if "\ninit" in file.read_text()
]

CHANGES = """
seed 1
nodes 1 2 3
init fence=1
heal 20
0 spare 3
4 use 1 11 kv
4 kv.put 1 11 kept 8
5 add 1 3
9 backup 2
10 use 1 12 kv
10 kv.put 1 12 later 8
11 restore new
16 remove 1 2
19 expect 1
"""

LAST_NODE_REINSTALLED = """
seed 700713
nodes 1 2
init
heal 0
0 remove 2 1
6 use 2 118 kv
6 kv.put 2 118 before 1
6.5 reinstall 2
12 use 2 124 kv
12 kv.put 2 124 after 1
13 unplug 2
"""

DISK_FILLS_BEFORE_ADVICE = """
seed 700523
nodes 1 2
init tidy=1
heal 0
0 unplug 1
0 boot 1 29.65
65 use 1 104 kv
65 kv.put 1 104 kept 1
65.3 space 2 full
67 maintenance 2 on
68 space 1 full
"""

AUDITED = """
import sys
from aisexec_tools.sim.cluster.run import run
from aisexec_tools.sim.plans.plan import parse

def note(event, arguments):
    is_foreign = event in ("open", "os.listdir", "os.scandir") and str(arguments[0]).startswith(FOREIGN)
    if is_foreign or event.startswith(("socket.", "subprocess.", "os.exec", "os.posix_spawn", "os.fork")):
        print(event, arguments)

FOREIGN = ("/etc/corosync", "/etc/ais", "/var/lib", "/var/run", "/run", "/dev/shm", "/simulated")
sys.addaudithook(note)
print(run(parse(sys.argv[1])).what, end="")
"""


def started(text):
    simulation = simulation_of(parse(text), trace=False)
    simulation.site.wait(3.0)
    return simulation.site, simulation.terminal


def entries(result, kind):
    return [one for one in result.history.logbook if isinstance(one, kind)]


def test_commands_get_the_real_parsing_checks_and_exit_statuses() -> None:
    site, terminal = started("seed 1\nnodes 1 2 3\ninit\nheal 1")
    node = site.machines[2]
    status = json.loads(terminal.run(node, "aisctl", "status", "--json").output)
    assert (status["state"], status["here"]) == ("healthy", "node2")
    assert terminal.run(node, "aisctl", "node", "confirm-off").status == 64
    assert "there is no node 'node9'" in terminal.run(node, "aisctl", "node", "confirm-off", "node9").errors
    assert "node1 is running" in terminal.run(node, "aisctl", "node", "remove", "node1").errors
    site.do(node.power_off)
    assert terminal.run(node, "aisctl", "status").status == 69


@pytest.mark.tier("all")
@pytest.mark.parametrize("kind", ["same", "disabled"])
def test_standby_of_a_node_that_can_run_no_service_succeeds(kind) -> None:
    site, terminal = started(f"seed 1\nnodes 1 2 3\ninit\nheal 1\n0 voter 3 {kind}")
    first, second, voter = site.machines.values()
    for node in (first, voter):
        for words in (["standby"], ["standby", "--rolling"], ["unstandby"]):
            command = terminal.run(node, "aisctl", "node", *words, "node3", "--json")
            assert (command.status, json.loads(command.output).get("changed")) == (0, False), command.errors
    # A voter without the definitions cannot know what the other nodes run.
    assert terminal.run(voter, "aisctl", "node", "standby", "node1").status == (kind == "disabled")
    site.do(first.power_off)
    site.do(second.power_off)
    site.wait(15)
    assert "no quorum" in terminal.run(voter, "aisctl", "node", "standby", "node3").errors


def test_a_command_that_waits_uses_the_virtual_clock() -> None:
    site, terminal = started("seed 1\nnodes 1 2\ninit\nheal 1")
    site.do(site.machines[1].power_off)
    command = terminal.run(site.machines[1], "aisctl", "maintenance", "on")
    assert command.status == 69
    assert command.until - command.at > 5


def test_a_command_that_would_use_the_real_machine_is_refused() -> None:
    site, terminal = started("seed 1\nnodes 1 2\ninit\nheal 1")
    with pytest.raises(ValueError, match="cannot run this command"):
        terminal.run(site.machines[1], "aisctl", "state", "list")


@pytest.mark.tier("all")
def test_commands_use_no_socket_program_or_state_of_the_real_machine() -> None:
    assert subprocess.check_output([sys.executable, "-c", AUDITED, CHANGES], text=True) == ""


@pytest.mark.tier("all")
def test_nodes_are_added_restored_and_removed_and_the_run_repeats_exactly() -> None:
    first, second = run(parse(CHANGES)), run(parse(CHANGES))
    assert not first.failed, first.what
    done = {" ".join(one.argv[1:3]) for one in entries(first, Command) if not one.status}
    assert done >= {"node add", "config apply", "node remove", "-e 2"}
    recovery = entries(first, Recovery)[0]
    assert [one.name for one in recovery.status.nodes] == ["node1", "node3"]
    assert recovery.shown & {b"kept", b"later"} == {b"kept"}
    assert first.history.logbook == second.history.logbook
    assert first.history.records == second.history.records


def test_operator_confirms_a_destroyed_node_off_after_the_warning() -> None:
    result = run(parse("seed 1\nnodes 1 2\ninit\nheal 4"))
    assert not result.failed, result.what
    (trial,) = entries(result, Trial)
    assert all(one.needs_operator for one in trial.moves)
    assert "confirm-off node1" in entries(result, Recovery)[-1].steps[0]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(("habit", "is_powered_off"), [("", False), ("hasty=1", True)])
def test_operator_reconnects_a_node_or_powers_it_off_before_confirming(habit, is_powered_off) -> None:
    simulation = simulation_of(parse(f"seed 1\nnodes 1 2\ninit {habit}\nheal 6\n4 crash 1"), trace=False)
    result = simulation.run()
    recovery = entries(result, Recovery)[0]
    assert not recovery.lack
    offs = [one for one in result.history.records if getattr(one, "event", "") == "off"]
    assert ("confirm-off" in recovery.steps[0]) is is_powered_off
    assert any(one.at < recovery.until for one in offs) is is_powered_off


def test_data_may_be_lost_with_the_disk_of_the_last_node() -> None:
    result = run(parse(LAST_NODE_REINSTALLED))
    assert not result.failed, result.what
    # The same loss is a violation if the other node has not been removed.
    result.history.disks_lost.remove(1)
    with pytest.raises(Violation, match="a later view's state without"):
        complete_state.check(result.history)


@pytest.mark.parametrize("steps", ["4 destroy 1\n5 reinstall 2", "4 reinstall 2\n12 remove 2 1"])
def test_data_of_a_node_counts_if_it_was_listed_at_the_reinstallation(steps) -> None:
    result = run(parse(f"seed 1\nnodes 1 2\ninit\nheal 0\n{steps}"))
    assert result.history.disks_lost == {2}


@pytest.mark.tier("all")
def test_operator_gives_a_daemon_the_documented_time_to_notice_a_full_disk(monkeypatch) -> None:
    result = run(parse(DISK_FILLS_BEFORE_ADVICE))
    assert not result.failed, result.what
    monkeypatch.setattr(disk_monitor, "PROBE_CHECKS", 1000)
    assert "`aisctl maintenance off` has failed" in run(parse(DISK_FILLS_BEFORE_ADVICE)).what


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("file", PLANS, ids=lambda file: file.stem)
def test_plan_of_a_planted_fault_passes_without_it(file: Path) -> None:
    result = run(parse(file.read_text()))
    assert not result.failed, f"{result.what}\n{result.crash}"


@pytest.mark.tier("all")
@pytest.mark.parametrize("seed", range(3, 15))
def test_seed(seed: int) -> None:
    result = run(make_plan(seed, profile="operator"))
    assert not result.failed, f"{result.what}\n{result.crash}"


def test_plans_draw_every_verb_and_survive_their_text_form() -> None:
    plans = [make_plan(seed, profile=profile) for seed in range(200) for profile in ("operator", "database")]
    assert {step.verb for plan in plans for step in plan.steps} >= OPERATOR_VERBS.keys()
    assert all(parse(plan.text()) == plan for plan in plans)
    page = (ROOT / "docs/man/aisexec-sim.8").read_text()
    assert all(f".BI {verb} " in page for verb in OPERATOR_VERBS)


@pytest.mark.parametrize(
    ("lines", "message"),
    [
        ("nodes 1 2\n1 destroy 1", "add the line 'init'"),
        ("nodes 1 2\ninit\n1 cable 1 loose", "loose is not out|in"),
        ("nodes 1 2\ninit\n1 destroy 3", "3 is not in the plan"),
        ("nodes 2 3\ninit", "numbered from 1"),
        ("nodes 1 2\ninit fast=1", "unknown init setting"),
        ("nodes 1 2\ninit\nquorum provider=1", "init replaces"),
    ],
)
def test_invalid_plan_is_explained(lines: str, message: str) -> None:
    with pytest.raises(PlanError, match=message):
        run(parse(f"seed 1\nheal 2\n{lines}"))
