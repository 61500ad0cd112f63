"""Whatever checks, node checks, agents and programs print, no state, restart plan or advice changes."""

from dataclasses import replace
from functools import cache
from unittest.mock import patch

import pytest
from hypothesis import example, given, settings
from hypothesis import strategies as st

from aisexec.services.failover.amf.admin.restart_plan import restart_plan
from aisexec_guard import protocol
from aisexec_ipc.status.events import REMOVED_MOUNT
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.agents import is_agent_action
from aisexec_tools.sim.guard.processes import Process
from tests.harness.failover import NAMES, Failover

CHECKED = """
service checked {
    run = /bin/user-server
    check = /bin/user-check
    every = 1s
    fall = 60
    copies = all
}
"""
CONF = f"""{CHECKED}
node_check passing {{
    run = /bin/user-gate
    every = 500ms
}}
node_check failing {{
    run = /bin/user-gate
    every = 1s
}}
service gated {{
    run = /bin/user-server
    node_checks = passing
}}
service unfit {{
    run = /bin/user-server
    node_checks = failing
}}
service crashing {{
    run = /bin/user-server
}}
service managed {{
    agent = ocf:sim:Database
    every = 1s
}}
service addressed {{
    address = 192.0.2.10/24
    check = /bin/user-check
    start = 1s
}}
service wedged {{
    cleanup = /bin/user-cleanup
    run = /bin/user-server
}}
"""

NEUTRAL = "some words"
SURVIVORS_KILLED = "aisexec-guard has killed: "
PHRASES = (
    "a failed stop holds all of the node's services",
    "its replica may not follow the primary: the agent's notify action has not finished",
    "its replica has been promoted outside cluster control",
    " is still busy: ",
    "its planned stop may take up to ",
    "it has failed repeatedly",
    "these of its systemd units are active: ",
    " only groups units that the cluster does not supervise: ",
    " starts processes, which are killed after each check",
    " would fail to stop, because ",
    " is a bind mount that a stop removes and no start restores: make it a mount step",
    "its start may fail: ",
    "a boot would start it outside cluster control: ",
    "its start checks have no result: ",
    "restarting ",
    "it cannot stop a service",
    SURVIVORS_KILLED,
    "no network device",
    "does not understand the executive",
    protocol.KILLED_FOR_DISK,
    protocol.UNMOUNTED_FOR_DISK,
    protocol.HUNG_BEFORE_EXEC,
    REMOVED_MOUNT,
    "; safComp=program,safSu=alpha,safSg=gated,safApp=gated cannot be stopped: ",
    "; retrying after 1 s",
    "timed out",
    "has not stopped",
)


def printing(output):
    """Make the users' programs and the agents' actions print this when they exit."""
    usual = Process.exit

    def exit_with_output(process, status=0, own_output="", **options):
        is_action = is_agent_action(process.argv) and process.argv[-1] != "meta-data"
        is_users = any(word.startswith("/bin/user-") for word in process.argv)
        usual(process, status, output if is_action or is_users else own_output, **options)

    return patch.object(Process, "exit", exit_with_output)


def decisions(cluster):
    """Return what the cluster has concluded. Of a text that may quote output, only its presence counts."""
    health, engine = cluster.health(), cluster.engine()
    found = {"nodes": [(node.state, node.next_step, node.has_fault) for node in health.nodes]}
    for service in health.services:
        texts = {"reason": bool(service.reason), "last_failure": bool(service.last_failure)}
        found[service.name] = replace(service, **texts, since=None, actions=())
    for group in engine.table.cluster.groups:
        plan = restart_plan(engine.table, group, engine.local.with_defaults)
        units = [
            replace(unit, trouble=bool(unit.trouble), last_failure=bool(unit.last_failure), since=0)
            for unit in plan.units
        ]
        found[f"plan of {group.label}"] = replace(plan, units=units)
    found["rows"] = [row._replace(note=bool(row.note), since=0) for row in cluster.rows()]
    found["history"] = sorted(
        (event.kind, event.service, event.node, event.step, event.action, event.failed)
        for event in cluster.read_events()
    )
    return found


def run(output, nodes=1):
    """Return the decisions after the services have failed, and after a guard has failed to stop one."""
    with printing(output):
        cluster = Failover(CONF, nodes).start()
        guards = [node.guard for node in cluster.nodes.values()]
        for guard in guards:
            guard.inject("ill", "addressed", 1000)
        assert cluster.runs("checked", *NAMES[:nodes])
        cluster.pass_time(1)
        for guard in guards:
            guard.software.failing_checks.add("failing")
            guard.inject("ill", "checked", 1000)
            guard.inject("ill", "managed", 1000)
            guard.inject("fail", "crashing", 1000)
            guard.software.kill("crashing")
        cluster.pass_time(4)
        after_failures = decisions(cluster)
        assert "alpha" in cluster.running("wedged")
        guards[0].inject("wedged", "wedged", 1000)
        guards[0].kill_guard()
        assert cluster.wait(lambda: cluster.engine().local.host.guard_stop_failure, 60)
        cluster.pass_time(0.5)
        return after_failures, decisions(cluster)


@cache
def neutral():
    return run(NEUTRAL)


def with_each_phrase(test):
    for phrase in PHRASES:
        test = example(f"{phrase}3 locks")(test)
    return test


@pytest.mark.tier("all")
@settings(max_examples=5, deadline=None)
@given(st.lists(st.sampled_from(PHRASES) | st.text(max_size=40), max_size=4).map("".join))
@with_each_phrase
def test_output_changes_no_decision(output):
    assert run(output) == neutral()


@pytest.mark.tier("all")
def test_output_changes_no_decision_with_a_standby():
    assert run("database is still busy: 3 locks", nodes=2) == run(NEUTRAL, nodes=2)


def test_comparison_notices_a_planted_search():
    expected = neutral()
    usual = protocol.Ran

    def searched(*fields):
        ran = usual(*fields)
        return ran._replace(survivors=ran.output.partition(SURVIVORS_KILLED)[2])

    with patch("aisexec_guard.core.processes.Ran", searched):
        assert run(SURVIVORS_KILLED + "sleep") != expected


def test_check_that_speaks_of_being_busy_only_degrades_its_service():
    with printing("database is still busy: 3 locks"):
        cluster = Failover(CHECKED, 1).start()
        assert cluster.runs("checked", "alpha")
        cluster.pass_time(2)
        cluster.node("alpha").guard.inject("ill", "checked", 1000)
        cluster.pass_time(3)
        (service,) = cluster.health().services
    assert "3 locks" in service.reason
    assert service.state is Health.DEGRADED
