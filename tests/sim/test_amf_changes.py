"""A change of amf.conf restarts only the steps that it affects, and the preview names exactly those."""

from __future__ import annotations

import pytest

from aisexec.config.types.agent_metadata import reloadable_variables
from aisexec.services.configuration.distribution.messages import Action, Result
from aisexec_guard.core.commands import StopCommand
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.agents import FIXED, METADATA, OLD_PARAMETERS, RELOADABLE
from aisexec_tools.sim.cluster.history import Notified
from tests.harness.shared.sim.distribution import apply, make, write
from tests.harness.shared.sim.records import EventLog

MOUNT, ADDRESS = "mount = nas:/srv /srv nfs", "address = 192.0.2.10/24"
AGENT, UNIT, WEB = "agent = ocf:sim:pg level=1 port=1", "unit = cache.service", "run = /bin/web"
CONTAINER = "run = /bin/container run\nstop = /bin/container stop"
STACK = [MOUNT, AGENT, UNIT, WEB]
RELOADED = [MOUNT, AGENT.replace("level=1", "level=2"), UNIT, WEB]
REPLICA = [AGENT, "standby = all", ADDRESS]


def text_of(lines):
    return "service db {\n" + "\n".join(lines) + "\n}\n"


def running(lines):
    cluster = make()
    for node in cluster.nodes.values():
        write(node, text_of(lines))
    cluster.start()
    cluster.pass_time(6)
    (cluster.active,) = cluster.health().services[0].active
    cluster.log = EventLog(cluster)
    return cluster


def change(cluster, lines, at="alpha"):
    """Apply a change. Return what its preview says about the service."""
    outcome = apply(cluster, text_of(lines), at)
    assert outcome.result is Result.APPLIED
    cluster.pass_time(2)
    return outcome.services[0][1:]


def events(cluster):
    """Return the starts and stops since the last call. Those on the active node are without its name."""
    return " ".join(one.removeprefix(cluster.active) for one in cluster.log.read())


def count(cluster, event):
    return sum(isinstance(one, Notified) and one.event == event for one in cluster.history.records)


def restart_daemon(cluster):
    cluster.node(cluster.active).restart(0.05)
    cluster.pass_time(5)


def stop_commands(cluster):
    resources = cluster.node("alpha").guard.driver.core.context.resources.values()
    return [one for one in resources if isinstance(one, StopCommand)]


CASES = {
    "appended": (STACK, [*STACK, ADDRESS], "+address", "starts address; keeps mount, pg, cache, web"),
    "inserted": (
        STACK, [MOUNT, AGENT, ADDRESS, UNIT, WEB], "-web -cache +address +cache +web",
        "restarts cache, web; starts address; keeps mount, pg",
    ),
    "changed": (STACK, [*STACK[:3], f"{WEB} -v"], "-web +web", "restarts web; keeps mount, pg, cache"),
    "removed": (STACK, [MOUNT, AGENT, WEB], "-web -cache +web", "stops cache; restarts web; keeps mount, pg"),
    "swapped": (
        STACK, [MOUNT, AGENT, WEB, UNIT], "-web -cache +web +cache", "restarts web, cache; keeps mount, pg"
    ),
    "timeouts": (
        STACK, [f"{one}\nstart = 7s\nstop = 8s" for one in STACK], "", "keeps mount, pg, cache, web"
    ),
    "reloadable": (STACK, RELOADED, "", "reloads pg; keeps mount, cache, web"),
    "not reloadable": (
        STACK, [MOUNT, "agent = ocf:sim:pg level=2 port=2", UNIT, WEB], "-web -cache -pg +pg +cache +web",
        "restarts pg, cache, web; keeps mount",
    ),
    "second mount": (
        STACK, [*STACK, "mount = nas:/l /l nfs"], "+mount-2", "starts mount-2; keeps mount, pg, cache, web"
    ),
    "second program": ([UNIT, ADDRESS], [UNIT, ADDRESS, WEB], "+web", "starts web; keeps cache, address"),
    "lone program": ([UNIT, ADDRESS, WEB], [UNIT, ADDRESS], "-web", "stops web; keeps address, unit"),
    "replica's timeout": (REPLICA, [*REPLICA, "stop = 1s"], "", "keeps pg, address"),
    "replica's parameter": (REPLICA, [RELOADED[1], *REPLICA[1:]], "", "reloads pg; keeps address"),
    "replica's new address": (
        REPLICA, [*REPLICA, "address = 192.0.2.11/24"], "+address-2", "starts address-2; keeps pg, address"
    ),
    "replica's address": (
        REPLICA, [*REPLICA[:2], "address = 192.0.2.11/24"], "-address +address", "restarts address; keeps pg"
    ),
}  # fmt: skip


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize(("old", "new", "expected", "reason"), CASES.values(), ids=CASES)
def test_change_does_what_its_preview_says_and_survives_a_daemon_restart(old, new, expected, reason):
    cluster = running(old)
    action = Action.RESTART if expected[:1] == "-" else Action.RELOAD if "reload" in reason else Action.UPDATE
    assert change(cluster, new) == (action, reason)
    assert events(cluster) == expected
    restart_daemon(cluster)
    assert apply(cluster, text_of(new) + "service other {\nrun = x\nenabled = no\n}").result is Result.APPLIED
    cluster.pass_time(2)
    assert (events(cluster), count(cluster, "demoted"), count(cluster, OLD_PARAMETERS)) == ("", 0, 0)
    assert cluster.health().services[0].state.value == "healthy"


@pytest.mark.parametrize("seconds", [1, 9])
def test_changed_stop_timeout_reaches_the_guard_and_the_other_nodes(seconds):
    cluster = running(["stop = 4s", AGENT, CONTAINER])
    change(cluster, [f"stop = {seconds}s", AGENT, CONTAINER])
    plans = cluster.node("alpha").guard.driver.core._stops.plans.values()
    assert [one.timeout for one in plans] == [seconds] * 2
    assert [one.declared_timeout for one in stop_commands(cluster)] == [seconds] * 2
    assert cluster.engine("beta")._ledger.facts.times[1].stop_ms == 2000 * seconds
    assert events(cluster) == ""


def test_failed_reload_restarts_the_step_and_stops_it_with_the_old_parameters(monkeypatch):
    cluster, seen = running(STACK), []
    agents = cluster.node("alpha").guard.software.agents

    def act(name, action, env, act=agents.act):
        if action != "reload-agent":
            return act(name, action, env)
        seen.append((env[RELOADABLE], stop_commands(cluster)[0].env[RELOADABLE]))
        return 1, ""

    monkeypatch.setattr(agents, "act", act)
    change(cluster, RELOADED)
    assert (events(cluster), seen) == ("-web -cache -pg +pg +cache +web", [("2", "1")])


def test_reload_gives_the_guard_the_new_parameters():
    cluster = running(STACK)
    change(cluster, RELOADED)
    assert stop_commands(cluster)[0].env[RELOADABLE] == "2"


def test_change_waits_for_the_end_of_maintenance():
    cluster = running(STACK)
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    change(cluster, [*RELOADED, ADDRESS])
    assert events(cluster) == ""
    assert cluster.order(Operation.MAINTENANCE_OFF, "alpha") == "OK"
    cluster.pass_time(3)
    assert (events(cluster), count(cluster, OLD_PARAMETERS)) == ("+address", 0)


def test_node_that_missed_a_change_restarts_only_the_affected_steps():
    cluster = running(STACK)
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    cluster.pass_time(1)
    cluster.node("alpha").leave()
    cluster.pass_time(3)
    change(cluster, [*RELOADED[:3], "stop = 5s", f"{WEB} -v"], at="beta")
    cluster.node("alpha").start()
    cluster.pass_time(5)
    assert cluster.order(Operation.MAINTENANCE_OFF, "alpha") == "OK"
    cluster.pass_time(3)
    assert (events(cluster), count(cluster, OLD_PARAMETERS)) == ("-web +web", 0)


def test_daemon_that_restarts_before_it_has_inserted_a_step_restarts_those_below():
    cluster = running(STACK)
    assert cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    change(cluster, [*STACK[:3], ADDRESS, WEB])
    restart_daemon(cluster)
    assert cluster.order(Operation.MAINTENANCE_OFF, "alpha") == "OK"
    cluster.pass_time(3)
    assert events(cluster) == "-web +address +web"


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("", "", {RELOADABLE}),
        ('"port"', '"port" reloadable="1"', {RELOADABLE, FIXED}),
        ('"port"', '"port" unique="0"', {RELOADABLE}),
        ("1.1", "1.0", set()),
        ("reload-agent", "reload", set()),
        ('<action name="reload-agent" timeout="2s"/>', '<!-- <action name="reload-agent"/> -->', set()),
    ],
)
def test_only_parameters_that_are_marked_as_in_ocf_1_1_are_reloaded(old, new, expected):
    assert reloadable_variables(METADATA.replace(old, new)) == expected
