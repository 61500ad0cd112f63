"""A rehearsal finds the weaknesses of a configuration, and the changes that it suggests fix them."""

from __future__ import annotations

import json
import re
from pathlib import Path
from textwrap import indent

import pytest

from aisexec.config.explain import check_report
from aisexec_tools.sim.rehearsal.arguments import durations, switches
from aisexec_tools.sim.rehearsal.edits import edited
from aisexec_tools.sim.rehearsal.failures import SLOW_STOP, Failure, single
from aisexec_tools.sim.rehearsal.files import DUMMY_AMF, File, Files
from aisexec_tools.sim.rehearsal.model import read
from aisexec_tools.sim.rehearsal.rehearsal import Rehearsal
from aisexec_tools.sim.rehearsal.report import data, report
from aisexec_tools.sim.rehearsal.scenario import Durations, Run, Scenario, Setting, perform
from aisexec_tools.sim.views.picture import svg
from aisexec_tools.sim.views.trace import trace
from tests.harness.shared.sim.rehearsal import DB, cluster

pytestmark = pytest.mark.tier("all", after=1)

PAGE = (Path(__file__).parents[2] / "docs" / "operating" / "rehearsing.md").read_text()


def rehearse(files, *wanted, together=(), takes=()):
    """Rehearse only the wanted scenarios, to save time. " + " joins the failures of one scenario."""
    loaded, model = read(files)
    assert model is not None, check_report(loaded)

    def some(tasks, word):
        actual = {
            task: " + ".join(one.text(model.names) for one in task[1].failures) or "start"
            for task in tasks
            if task[1].seed == 1 and not task[1].gap
        }
        return {task: perform(*task) for task, text in actual.items() if text in ("start", *wanted)}

    setting = Setting(files, durations(takes, model))
    return Rehearsal(setting, loaded, model, some, switches(together, model)).results()


def without_times(text):
    """Mask durations, which vary slightly with protocol changes."""
    return re.sub(r"\b\d+(\.\d+)? s\b", "some seconds", text)


def lines(finding):
    return [line.strip() for edit in finding.tried[0].remedy.edits for line in edit.text.split("\n")]


def with_remedies(files, results):
    """Return the files with the first remedy of each finding applied."""
    return edited(
        files, [edit for one in results.findings if one.tried for edit in one.tried[0].remedy.edits]
    )


CASES = {
    "two nodes without fence or third vote": (
        cluster("alpha beta", quorum="two_node: 1"),
        ("alpha dies", "alpha is disconnected"),
        {},
        "db does not recover\n  when alpha dies, or alpha is disconnected: the other node",
        "fence: ip=ADDRESS",
    ),
    "two of three behind one switch": (
        cluster("alpha beta gamma"),
        ("the switch of beta and gamma fails",),
        {"together": ["beta gamma"]},
        "db does not recover\n  when the switch of beta and gamma fails",
        "ring1_addr: alpha-ring1",
    ),
    "a ring that takes longer than the watchdog waits": (
        cluster("alpha beta gamma", totem="token: 30000"),
        ("alpha dies",),
        {},
        "Watchdogs reset all nodes",
        "token: 3000",
    ),
    "two nodes with such a ring": (
        cluster("alpha beta", quorum="two_node: 1", totem="token: 30000\n    consensus: 36000"),
        ("alpha dies",),
        {},
        "Watchdogs reset all nodes",
        "token: 3000",
    ),
    "a start with less time than it takes": (
        cluster("alpha beta gamma", DB.replace("every = 2s", "start = 5s")),
        ("db dies, and takes 20 s to start",),
        {},
        "db does not recover\n  when db dies, and takes 20 s to start",
        "start = 60s",
    ),
    "a stop that takes longer than its timeout": (
        cluster(
            "alpha beta gamma",
            DB.replace(
                "    run",
                "    agent = ocf:heartbeat:IPaddr2 ip=192.0.2.77\n    stop = 2s\n    run",
            ),
        ),
        ("db takes 20 s to stop + alpha is disconnected", "alpha is disconnected"),
        {},
        "db runs twice",
        "address = 192.0.2.77/24",
    ),
    "a disk without a fence or a watchdog": (
        cluster("alpha beta gamma", DB.replace("    run", "    mount = /dev/sdb /srv\n    run")),
        ("alpha dies",),
        {},
        "db does not recover\n  when alpha dies: without a fence or a watchdog",
        "self_fence: yes",
    ),
    "services that get separated": (
        cluster(
            "alpha beta gamma",
            "service disk {\n    mount = nas:/srv /srv\n    nodes = alpha beta\n}\n"
            "service web {\n    run = /usr/bin/web --root=/srv/www\n    nodes = alpha gamma\n}\n",
        ),
        ("alpha dies",),
        {},
        "web is separated from a service it needs\n  when alpha dies",
        "with = disk",
    ),
    "the only other node is full of failures": (
        cluster("alpha beta gamma", DB.replace("}", "    nodes = alpha beta\n}")),
        ("db cannot start on beta + alpha dies",),
        {},
        "db does not recover\n  when db cannot start on beta and alpha dies",
        "nodes = alpha beta gamma",
    ),
}

CASE_OF_THE_PAGE = "a start with less time than it takes"
assert CASE_OF_THE_PAGE in CASES


@pytest.mark.tier("all")
@pytest.mark.parametrize("case", CASES)
def test_outage_is_found_and_the_suggested_change_fixes_it(case):
    files, failures, options, expected, line = CASES[case]
    results = rehearse(files, *failures, **options)
    text = report(results, files)
    assert expected in text
    shown = next(block for block in text.split("\n\n") if block.startswith(expected))
    if case == CASE_OF_THE_PAGE:
        assert without_times(indent(shown.strip(), "    ")) in without_times(PAGE)
    finding = next(one for one in results.findings if one.tried and line in lines(one))
    assert re.search(rf"\.conf:\d+  \+ +{re.escape(line)}\n", text)
    failing = [scenario.failures for scenario in finding.scenarios if len(scenario.failures) == finding.size]
    again = rehearse(with_remedies(files, results), *failures, **options)
    left = [
        scenario.failures
        for one in again.findings
        if one.problem is finding.problem
        for scenario in one.scenarios
    ]
    assert not set(failing) & set(left)


@pytest.mark.tier("all")
def test_last_man_standing_without_fencing_is_found_and_fencing_fixes_it():
    files = cluster("alpha beta gamma", quorum="last_man_standing: 1\n    wait_for_all: 1")
    results = rehearse(files, "alpha dies")
    assert "when alpha dies: the other nodes may take over only when they know" in report(results, files)
    (finding,) = results.findings
    assert "fence: ip=ADDRESS" in lines(finding)
    assert rehearse(with_remedies(files, results), "alpha dies").findings == []


@pytest.mark.tier("all")
def test_sound_cluster_has_no_single_point_of_failure():
    files = cluster("alpha beta gamma")
    results = rehearse(files, "alpha dies", "beta dies", "the program of db dies", "alpha dies + beta dies")
    assert [one.size for one in results.findings] == [2]
    text = report(results, files)
    assert "None of the simulated single failures causes a permanent outage." in text
    (times,) = results.times
    # A token timeout of 1650 ms, consensus of 1.2 times that, a second each for lease, stop and start,
    # and 0.3 s for clock drift.
    assert 6.8 < times.worst < 7.3
    everything = report(results, files, everything=True)
    assert re.search(
        r"^Downtime of db\n  [67]\.\d s     when alpha dies\n  1\.\d s     when the program of db",
        everything,
        re.M,
    )
    row = r"^db +(3\.9|4\.\d) s +at least [67]\.\d s, when alpha dies\s+when alpha and beta die"
    assert re.search(row, text, re.M)


def test_results_are_available_as_json():
    files = cluster("alpha beta", quorum="two_node: 1")
    actual = json.loads(json.dumps(data(rehearse(files, "alpha dies"), files)))
    assert actual["nodes"] == ["alpha", "beta"]
    (finding,) = actual["findings"]
    assert (finding["what"], finding["failures"]) == ("does not come back", [["alpha dies"]])
    assert finding["remedies"][0]["lines"][0]["file"] == "corosync.conf"


def test_dummy_service_is_used_without_amf_conf():
    files = cluster("alpha beta gamma")._replace(amf=DUMMY_AMF, is_dummy=True)
    text = report(rehearse(files, "the program of app dies"), files)
    assert "There is no amf.conf" in text
    assert re.search("^app  ", text, re.M)


def test_host_names_are_not_resolved():
    files = cluster("alpha beta gamma")
    text = files.corosync.text.replace(b"192.0.2.", b"no-such-host-")
    files = files._replace(corosync=File("corosync.conf", text))
    assert rehearse(files, "alpha dies").times[0].worst > 1


@pytest.mark.parametrize(
    ("text", "why"),
    [
        ("totem {", "missing closing brace"),
        ("totem {\n    version: 2\n}\n", "nodelist"),
        ("totem {\n    version: 2\n}\nnodelist {\n}\n", "node"),
    ],
)
def test_files_with_errors_are_refused_with_their_lines(text, why):
    loaded, model = read(Files(File("corosync.conf", text.encode()), DUMMY_AMF))
    assert model is None
    assert why in check_report(loaded)


@pytest.mark.parametrize(
    ("words", "why"),
    [("delta beta", "unknown node delta"), ("beta", "at least two"), ("alpha beta ring3", "ring3_addr")],
)
def test_invalid_together_option_is_refused(words, why):
    model = read(cluster("alpha beta gamma"))[1]
    with pytest.raises(ValueError, match=why):
        switches([words], model)


@pytest.mark.parametrize("words", ["web start=5s", "db", "db start=soon", "db begin=5s", ""])
def test_invalid_takes_option_is_refused(words):
    model = read(cluster("alpha beta gamma"))[1]
    with pytest.raises(ValueError, match="--takes"):
        durations([words], model)


def test_takes_option_sets_the_start_time():
    results = rehearse(cluster("alpha beta gamma"), "the program of db dies", takes=["db start=12s stop=3s"])
    assert 12 <= results.times[0].worst < 13


@pytest.mark.parametrize(("levels", "recovers"), [("board", False), ("board, pdu + disk", True)])
def test_power_loss_needs_a_fence_level_without_the_management_board(levels, recovers):
    agents = {"board": "fence_ipmilan", "pdu": "fence_apc", "disk": "fence_scsi"}
    devices = "".join(f"fence_device {{\nname: {name}\nagent: {one}\n}}\n" for name, one in agents.items())
    files = cluster("alpha beta", rest=f"amf {{\nfence_levels: {levels}\n{devices}}}\n", quorum="two_node: 1")
    run = Run(Setting(files), Scenario((Failure("power", (1,)),)))
    (effect,) = run.outcome().effects
    assert (effect.before, effect.after) == ((1,), (2,) if recovers else ())


def test_node_without_services_can_be_fenced():
    amf = DB.replace("every = 2s", "every = 2s\n    nodes = alpha beta")
    files = cluster("alpha beta gamma", amf, rest="amf {\n    fence: fence_ipmilan ip=192.0.2.9\n}\n")
    run = Run(Setting(files), Scenario((Failure("power", (3,)),)))
    (effect,) = run.outcome().effects
    assert (effect.before, effect.after, effect.downtime) == ((1,), (1,), 0)
    assert run.stage.fence(1, "gamma", "fence_apc")


@pytest.mark.tier("all")
def test_every_failure_can_be_simulated_and_traced():
    files = cluster(
        "alpha beta", rest="amf {\n    fence: fence_ipmilan ip=192.0.2.9\n}\n", quorum="two_node: 1"
    )
    model = read(files)[1]
    failures = {
        one.kind: one for one in single(model, [Failure("switch", (1, 2)), Failure("uplink", (1,))])
    }
    for failure in failures.values():
        if failure.kind in ("upgrade", "busy"):
            continue  # slow, and no different from the others
        run = Run(Setting(files), Scenario((failure,)), traced=True)
        assert run.outcome().effects[0].before == (1,)
        assert failure.text(model.names) in trace(run.result())
        assert svg(run.result()).startswith("<?xml")


@pytest.mark.tier("ci")
def test_same_scenario_has_the_same_outcome():
    setting = Setting(cluster("alpha beta gamma"))
    scenario = Scenario((Failure("cable", (1,)), Failure("node", (2,))), 7, 3.5)
    assert perform(setting, scenario) == perform(setting, scenario)


@pytest.mark.tier("ci")
def test_quorum_device_moves_its_vote_only_after_its_timeout():
    """corosync-qnetd waits for 1.5 heartbeats, each of which is 0.8 times `timeout`."""
    device = "device {\n        model: net\n        votes: 1\n        timeout: 10000\n    }"
    results = rehearse(cluster("alpha beta", quorum=device), "alpha dies")
    assert results.findings == []
    assert 12 < results.times[0].worst < 20


def test_move_waits_until_a_daemon_answers():
    files = cluster("alpha beta gamma")
    failures = (Failure("blackout", (1, 2, 3)), Failure("move", service="db"))
    outcome = perform(Setting(files, durations((), read(files)[1])), Scenario(failures, seed=1, gap=1.0))
    assert not outcome.effects[0].dead


@pytest.mark.tier("ci")
def test_replicated_services_and_their_dependants_are_skipped():
    replicas = "service pg {\n    agent = ocf:heartbeat:pgsqlms pgdata=/srv\n    standby = all\n}\n"
    users = "service entry {\n    address = 192.0.2.99/24\n    with = pg\n}\n"
    files = cluster("alpha beta gamma", DB + replicas + users)
    results = rehearse(files, "alpha dies")
    assert [times.service for times in results.times] == ["db"]
    assert "roles: pg.\nNot simulated, because they depend on those: entry.\n" in report(results, files)


FORMS = {
    "run": DB,
    "run with a stop command": DB.replace("}", "    stop = /usr/bin/db-stop\n}"),
    "unit": "service db {\n    unit = db.service\n    every = 2s\n}\n",
    "agent": "service db {\n    agent = ocf:heartbeat:db dir=/srv\n    every = 2s\n    stop = 2s\n}\n",
    "of the specification": """\
safAmfCluster = demo {
    safApp = shop {
        safSg = db {
            saAmfSGRedundancyModel = 2n
            saAmfCompInstantiateCmd = /usr/bin/db
            safSu = one {
                saAmfSUHostedByNode = alpha
                safComp = server { }
            }
            safSu = two {
                saAmfSUHostedByNode = beta
                safComp = server { }
            }
        }
    }
}
""",
}


@pytest.mark.tier("ci")
@pytest.mark.parametrize("form", FORMS)
def test_slow_stop_affects_the_program_that_already_runs(form):
    files = cluster("alpha beta gamma", FORMS[form])
    move = Failure("move", service="db")
    (slowed,) = perform(Setting(files), Scenario((Failure("slow stop", service="db"), move))).effects
    (slow,) = perform(Setting(files, (Durations("db", stop=SLOW_STOP),)), Scenario((move,))).effects
    assert slowed.downtime == pytest.approx(slow.downtime, abs=0.5)


@pytest.mark.parametrize("form", FORMS)
def test_every_kind_of_service_recovers(form):
    files = cluster("alpha beta gamma", FORMS[form])
    downtime = {}
    for failure in (Failure("node", (1,)), Failure("crash", service="db"), Failure("move", service="db")):
        (effect,) = perform(Setting(files), Scenario((failure,))).effects
        assert (effect.before, effect.dead, effect.twice) == ((1,), False, 0)
        assert effect.after == ((1,) if failure.kind == "crash" else (2,))
        downtime[failure.kind] = effect.downtime
    # Without fencing, a takeover waits for the stop timeout of an agent or a stop command.
    # A stop command also runs twice before the start.
    stop_timeout = {"agent": 2, "run with a stop command": 30 + 2 * 0.05}.get(form, 0)
    assert 5.8 < downtime["node"] - stop_timeout < 7.3
    assert 1 <= downtime["crash"] < 4
    assert 0 < downtime["move"] < 2.5


@pytest.mark.tier("ci")
def test_a_unit_that_hangs_needs_a_check():
    """systemd knows only that the process is running."""
    files = cluster("alpha beta gamma", FORMS["unit"])
    results = rehearse(files, "the program of db hangs")
    (finding,) = results.findings
    assert lines(finding) == ["check = COMMAND"]
    assert "it has no health check" in report(results, files)


def test_wait_for_a_boot_is_downtime_and_no_permanent_outage():
    files = cluster("alpha beta gamma", rest="amf {\nfence: /bin/true\nboot_time: 150000\n}\n")
    scenario = Scenario((Failure("cable", (3,)), Failure("blackout", (1, 2, 3))))
    (effect,) = perform(Setting(files), scenario).effects
    assert not effect.dead
    assert effect.downtime > 150
