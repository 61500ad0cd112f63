"""Each node keeps checking that it could start its services, and a finding changes only what is shown."""

import json
from dataclasses import replace

import pytest

from aisexec.config.inspection import answer
from aisexec.config.machine import Machine
from aisexec.config.types.disk_identity import DiskIdentity
from aisexec.config.types.prerequisites import VALIDATE, Need, key_of, prerequisites
from aisexec.services.base.accepted import STATE_FILE
from aisexec.services.configuration.distribution import engine as distribution
from aisexec.services.configuration.distribution.engine import Distribution
from aisexec.services.configuration.distribution.messages import Change, File, Result
from aisexec.services.failover.amf.admin.restart_plan import restart_plan
from aisexec.services.failover.amf.runner import start_checks
from aisexec.services.failover.amf.runner.local_units import START_CHECKS
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.cluster.software import Software
from tests.conftest import variant
from tests.harness.failover import NAMES, Failover, described
from tests.harness.shared.sim.configurations import FENCE

WEB = "service web {\n run = /bin/web\n}\n"
AGENT = "service web {\n agent = ocf:heartbeat:Dummy\n}\n"
COPIES = "service pool {\n run = /bin/pool\n copies = all\n}\n"
ROUND = 2.0


def passes(process):
    process.exit(0, json.dumps([0 for _ in json.loads(process.input or "[]")]))


def fails(process):
    if process.argv[-1] == VALIDATE:
        process.exit(5, "ocf-exit-reason:no binary")
        return
    need, words, *_ = json.loads(process.input)[0]  # the daemon must ask again for the others
    process.exit(0, json.dumps([[f"no {words[0]}", "install it"] if need == Need.PROGRAM else 0]))


def crashes(process):
    process.exit(1, "MemoryError")


def hangs(process):
    """Survive even SIGKILL."""
    process.waits += 1


def agent_hangs(process):
    (hangs if process.argv[-1] == VALIDATE else passes)(process)


def agent_fails(process):
    (fails if process.argv[-1] == VALIDATE else passes)(process)


def interpret(options, texts):
    return replace(options, amf=described(texts["amf.conf"], 3))


class Checked(Failover):
    """Three nodes whose start checks behave as `checks` says."""

    def __init__(self, monkeypatch, text, timeout=1.0, keys=(), **checks):
        find = Software._find
        self.checks = checks
        self.processes = {name: [] for name in NAMES}

        def find_check(software, process):
            if process.component != START_CHECKS:
                return find(software, process)
            name = NAMES[software._node.nodeid - 1]
            assert not any(earlier.is_alive for earlier in self.processes[name]), "two checks at once"
            self.processes[name].append(process)
            return self.checks.get(name, passes)

        monkeypatch.setattr(Software, "_find", find_check)
        monkeypatch.setattr(start_checks, "FIRST_DELAY", ROUND / 2)
        monkeypatch.setattr(start_checks, "PERIOD", ROUND)
        monkeypatch.setattr(start_checks, "TIMEOUT", timeout)
        super().__init__(text, keys=keys)
        for node in self.nodes.values():
            node.machine.inspector = ("inspector",)
            node.config_files.texts = files = {"amf.conf": text}
            node.config_files.interpret = interpret
            node.options = replace(node.options, authenticated=True, encrypted=True, files=files)
        self.start()
        assert self.wait(lambda: self.is_active_on("alpha"), 20)

    def is_active_on(self, name):
        assignment = self.engine("gamma").table.assignments[0].get(NAMES.index(name))
        return assignment is not None and assignment.done and assignment.may_be_active

    def apply(self, text, **flags):
        answers = []
        node = self.node("alpha")
        change = Change((File("amf.conf", text),), **flags)
        node.executive.services[Distribution.id].change(change, answers.append)
        node.carry_out()
        assert self.wait(lambda: answers, 20)
        assert answers[0].result is Result.APPLIED
        return {report.node: report.warnings for report in answers[0].nodes}

    def warn_of(self, name, need):
        """Let a node's check of the files find each prerequisite of this kind unmet."""
        node = self.node(name)
        carry_out = node.config_files.carry_out

        def with_warnings(*arguments):
            result, options = carry_out(*arguments)
            new = result.reconfiguration
            wanted = (one for some in prerequisites(new.options.amf, node.nodeid).values() for one in some)
            keys = {str(one.words): key_of(one) for one in wanted if one.need is need}
            new = replace(new, warnings=tuple(keys), acceptable=keys)
            return result._replace(reconfiguration=new), options

        node.config_files.carry_out = with_warnings

    def finds(self):
        return self.wait(lambda: self.engine().table.findings, 3 * ROUND)

    def recovers(self):
        return self.wait(lambda: not self.engine().table.findings, 2 * ROUND)

    def restart(self, name):
        node = self.node(name)
        node.leave()
        assert self.wait(lambda: not node.up, 10)
        node.start()
        self.settle(self.nodes, 20)

    @property
    def web(self):
        return self.health().services[0]


@pytest.mark.parametrize(
    ("text", "check", "cause"),
    [(WEB, fails, "no /bin/web"), (AGENT, agent_fails, "Dummy validate-all: not installed: no binary")],
    ids=["program", "agent"],
)
def test_finding_is_shown_until_the_repair(monkeypatch, text, check, cause):
    cluster = Checked(monkeypatch, text, beta=check)
    assert cluster.finds()
    assert cluster.web.state is Health.DEGRADED
    assert cluster.web.reason == f"On beta, its start may fail: {cause}."
    assert cluster.web.advice.steps[0].nodes == ("beta",)
    assert cluster.what_if("alpha")[0].note.endswith(f"{cause}); the cluster would still try")
    cluster.apply(text + COPIES)
    assert cluster.wait(lambda: cluster.engine().table.findings, 0.3)
    cluster.checks.clear()
    assert cluster.recovers()
    assert cluster.web.state is Health.HEALTHY
    assert cluster.what_if("alpha")[0].note == "beta"


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("check", [hangs, agent_hangs, crashes])
def test_check_without_a_result_warns_and_gets_no_second_one(monkeypatch, check):
    cluster = Checked(monkeypatch, AGENT, beta=check)
    assert cluster.finds()
    assert not cluster.wait(lambda: not cluster.engine().table.findings, 15)
    assert cluster.web.reason.startswith("On beta, its start checks have no result: ")
    assert cluster.what_if("alpha")[0].note == "beta"
    cluster.checks.clear()
    if check is not crashes:
        cluster.processes["beta"][-1].end_wait()
    assert cluster.recovers()


def durations(check):
    """Return the seconds of a rolling restart's steps, of a move and of a failover."""
    with pytest.MonkeyPatch.context() as monkeypatch:
        cluster = Checked(monkeypatch, AGENT + COPIES, 30.0, alpha=check, beta=check, gamma=check)
        cluster.pass_time(2 * ROUND)
        engine = cluster.engine("gamma")
        seconds = []

        def measure(condition):
            began = engine.context.now
            assert cluster.wait(condition, 30)
            seconds.append(engine.context.now - began)

        def copies():
            pool = engine.table.cluster.groups[1]
            return restart_plan(engine.table, pool, engine.local.with_defaults).units

        for place, old in enumerate(copies()):
            assert cluster.order(Operation.RESTART, old.name) == "OK"
            measure(lambda n=place, old=old: copies()[n].since > old.since and not copies()[n].is_changing)
            assert not any(copy.trouble or copy.has_failed for copy in copies())
        assert cluster.order(Operation.SI_SWAP, "web", "beta") == "OK"
        measure(lambda: cluster.is_active_on("beta"))
        if check is agent_hangs:
            assert cluster.processes["beta"][-1].is_killed
        cluster.pass_time(ROUND)
        cluster.node("beta").power_off()
        measure(lambda: cluster.is_active_on("alpha"))
        return seconds


@pytest.mark.tier("all")
def test_check_that_fails_or_hangs_delays_nothing():
    usual = durations(passes)
    for check in (fails, hangs, agent_hangs):
        assert durations(check) == pytest.approx(usual, abs=0.2), check


@pytest.mark.parametrize("check", [lambda process: None, hangs], ids=["sleeps", "unkillable"])
@pytest.mark.parametrize("how", ["restart", "leave"])
def test_daemon_exits_beside_a_hung_check(monkeypatch, check, how):
    cluster = Checked(monkeypatch, WEB, 30.0, alpha=check)
    assert cluster.wait(lambda: cluster.processes["alpha"], ROUND)
    if how == "restart":
        cluster.node("alpha").restart(0.1)
        assert not cluster.wait(lambda: cluster.running("web") != ["alpha"], 2 * ROUND)
        assert cluster.order(Operation.SI_SWAP, "web", "beta") == "OK"
    else:
        cluster.node("alpha").leave()
    assert cluster.runs("web", "beta", within=1)
    assert how == "restart" or cluster.wait(lambda: not cluster.node("alpha").up, 1)


@pytest.mark.parametrize("how", ["upgrade", variant("kill"), variant("guard")])
@pytest.mark.parametrize("timeout", [30.0, 0.5], ids=["running", "timed_out"])
def test_idle_standby_restarts_beside_an_unkillable_check(monkeypatch, how, timeout):
    cluster = Checked(monkeypatch, AGENT, timeout, FENCE, beta=agent_hangs)
    assert cluster.wait(lambda: any(process.waits for process in cluster.processes["beta"]), 2 * ROUND)
    cluster.pass_time(1)
    hung = cluster.processes["beta"].pop()
    cluster.checks["beta"] = passes
    if how == "guard":
        cluster.node("beta").guard.kill_guard()
    else:
        cluster.node("beta").guard.restart(how)
    cluster.pass_time(3)
    answer = cluster.order(Operation.SI_SWAP, "web", "beta")
    has_moved = cluster.wait(lambda: cluster.is_active_on("beta"), 1)
    assert not cluster.wait(lambda: cluster.fence_devices.switched, 20)
    assert has_moved, answer
    assert hung.is_killed
    assert hung.is_alive


def test_agent_is_not_validated_where_it_runs_or_in_maintenance(monkeypatch):
    cluster = Checked(monkeypatch, AGENT)
    cluster.checks["alpha"] = agent_fails
    assert not cluster.finds()
    assert cluster.order(Operation.MAINTENANCE_ON, "beta") == "OK"
    cluster.checks["beta"] = agent_fails
    assert not cluster.finds()


def test_accepted_finding_stays_accepted_but_a_new_one_is_shown(monkeypatch):
    cluster = Checked(monkeypatch, WEB, beta=fails)
    assert cluster.finds()
    cluster.warn_of("beta", Need.PROGRAM)
    cluster.apply(WEB, allows_missing=True)
    assert cluster.recovers()
    cluster.restart("beta")
    assert not cluster.finds()
    cluster.apply(WEB + COPIES)
    assert cluster.finds()
    assert cluster.web.state is Health.HEALTHY


def test_finding_that_the_apply_has_not_shown_for_its_node_stays(monkeypatch):
    cluster = Checked(monkeypatch, WEB, beta=fails)
    cluster.warn_of("alpha", Need.PROGRAM)
    cluster.apply(WEB, allows_missing=True)
    assert cluster.finds()
    assert not cluster.recovers()


def test_finding_beyond_the_limit_of_a_report_needs_a_further_apply(monkeypatch):
    monkeypatch.setattr(distribution, "REPORT_LINES_MAX", 1)
    cluster = Checked(monkeypatch, WEB + COPIES, beta=fails)
    assert cluster.finds()
    cluster.warn_of("beta", Need.PROGRAM)
    cluster.apply(WEB + COPIES, allows_missing=True)
    assert not cluster.recovers()
    cluster.apply(WEB + COPIES, allows_missing=True)
    assert cluster.recovers()


def test_disk_in_fstab_is_never_accepted(monkeypatch):
    def finds_line(process):
        is_line = json.loads(process.input)[0][0] == Need.NO_FSTAB_LINE
        process.exit(0, json.dumps([["fstab mounts its disk", "add noauto"] if is_line else 0]))

    text = WEB.replace(" run", " mount = /dev/sdb /srv\n run")
    cluster = Checked(monkeypatch, text, keys=FENCE, beta=finds_line)
    assert cluster.finds()
    cluster.warn_of("beta", Need.NO_FSTAB_LINE)
    assert any(cluster.apply(text, allows_missing=True).values())
    assert not cluster.recovers()
    assert "fstab mounts its disk" in cluster.web.reason


def test_failed_validation_is_shown_by_the_apply_that_accepts_it(monkeypatch):
    cluster = Checked(monkeypatch, AGENT, beta=agent_fails)
    assert cluster.finds()
    ((warning,),) = filter(None, cluster.apply(AGENT, allows_missing=True).values())
    assert "Dummy validate-all: not installed: no binary" in warning
    assert cluster.recovers()


def test_key_that_release_1_9_0_has_stored_stays_accepted(monkeypatch):
    cluster = Checked(monkeypatch, WEB, beta=fails)
    assert cluster.finds()
    cluster.node("beta").machine.store(STATE_FILE, b"ac0d91d8\nall:17\n\xff\n")
    assert cluster.recovers()
    cluster.apply(WEB, allows_missing=True)
    assert cluster.node("beta").machine.load(STATE_FILE) == b"ac0d91d8\n"


def test_hazard_is_not_hidden_by_the_lack_of_a_spare(monkeypatch):
    def inspector(process):
        process.exit(0, answer(process.input, Machine()))

    text = "service web {\n run = podman run --name shop image\n nodes = alpha\n}\n"
    cluster = Checked(monkeypatch, text, alpha=inspector)
    assert cluster.finds()
    assert (cluster.web.state, cluster.web.active) == (Health.DEGRADED, ("alpha",))
    assert cluster.web.next_step == "Add `stop = podman rm --force --ignore --time 5 shop`."


@pytest.mark.tier("all")
@pytest.mark.parametrize("is_shared", [True, False])
def test_replicas_that_mount_one_disk_keep_running_and_are_degraded(monkeypatch, is_shared):
    def inspect(wwid):
        machine = Machine(identify_disk=lambda device: DiskIdentity((wwid,)))

        def check(process):
            first = json.loads(process.input)[0]
            process.exit(0, answer(json.dumps([first]), machine) if first[0] == Need.OWN_DISKS else "[0]")

        return check

    text = "service db {\n mount = /dev/vg/db /db ext4\n agent = ocf:sim:replica\n standby = all\n}\n"
    checks = {"alpha": inspect("1"), "beta": inspect("2"), "gamma": inspect("1" if is_shared else "3")}
    monkeypatch.setattr(Table, "score", lambda *_: 1)
    cluster = Checked(monkeypatch, text, **checks)
    assert cluster.wait(lambda: len(cluster.engine().table.findings) == 3, 3 * ROUND)
    assert not any(finding.reason for finding in cluster.engine().table.findings.values())
    (health,) = cluster.health().services
    assert (health.state, health.active) == (Health.DEGRADED if is_shared else Health.HEALTHY, ("alpha",))
    assert ("each replica mounts /dev/vg/db, and gamma has the same disk" in health.reason) is is_shared
    assert ("Give each node a disk of its own" in health.next_step) is is_shared
