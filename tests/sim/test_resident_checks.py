"""aisexec's own checks keep running while their result stays."""

import pytest

from aisexec.config.types.wrappers import PING
from aisexec_guard.check_protocol import LIFETIME, RESIDENT, VIRTUAL_IPS
from aisexec_guard.protocol import PINGER, URL_CHECKER
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.cluster.software import Software
from tests.harness.failover import Failover

PGCHECK = "/usr/bin/aisexec-pgcheck"
BOTH = [PGCHECK, PINGER]
EVERY, TIMEOUT, SLACK = 1, 3, 0.1
CONF = f"""
node_check public {{
    ping = 192.0.2.254
    every = {EVERY}s
    timeout = {TIMEOUT}s
    fall = 1
    if_all_fail = stop
}}
service db {{
    run = /bin/db
    node_checks = public
    check = {PGCHECK} alive http://127.0.0.1:8008
    every = {EVERY}s
    check_timeout = {TIMEOUT}s
}}
"""


class Site(Failover):
    """One node that lists the processes that it starts."""

    def __init__(self, monkeypatch, text=CONF, release=""):
        self.started, self.programs = [], {}
        find = Software._find

        def find_and_list(software, process):
            self.started.append(process)
            return self.programs.get(process.argv[0]) or find(software, process)

        monkeypatch.setattr(Software, "_find", find_and_list)
        super().__init__(text, 1)
        self.guard = self.start().node("alpha").guard
        if release:
            self.guard.release = release
        assert self.runs("db", "alpha")
        self.pass_time(5)
        self.db = self.of("/bin/db")[-1]

    def of(self, program):
        return [process for process in self.started if process.argv[0] == program]

    def residents(self):
        return sorted(one.argv[0] for one in self.started if one.is_alive and RESIDENT in one.env)

    def stays(self, seconds):
        return not self.wait(lambda: not self.db.is_alive, seconds)

    def check_events(self):
        return [event for event in self.read_events() if event.action == "check"]


@pytest.fixture
def site(monkeypatch):
    return Site(monkeypatch)


def test_passing_checks_start_once_in_their_lifetime(site):
    site.started.clear()
    assert site.stays(LIFETIME + 10)
    assert [len(site.of(program)) for program in BOTH] == [1, 1]
    assert not site.check_events()


def test_checks_of_users_start_for_each_test(monkeypatch):
    site = Site(monkeypatch, CONF.replace("ping =", "run = ping").replace(PGCHECK, f"nice {PGCHECK}"))
    assert min(len(site.of("ping")), len(site.of("nice"))) >= 5
    assert not any(RESIDENT in process.env for process in site.started)


@pytest.mark.parametrize("age", [0, 1, 2.5])
@pytest.mark.parametrize("program", BOTH)
def test_hung_test_gets_exactly_its_timeout(site, program, age):
    site.pass_time(age)
    process = site.of(program)[-1]
    process.freeze()
    assert site.stays(process.next_test_at - process.machine.clock.now + TIMEOUT - SLACK)
    assert not site.stays(2 * SLACK)
    assert not process.is_alive


def test_fall_and_rise_count_single_tests(monkeypatch):
    site = Site(monkeypatch, CONF.replace("fall = 1", "fall = 3\n rise = 4"))
    site.guard.software.failing_checks.add("public")
    assert site.stays(2 * EVERY - SLACK)
    assert not site.stays(EVERY + 2 * SLACK)
    site.pass_time(10)
    assert site.residents() == [PINGER]
    site.guard.software.failing_checks.clear()
    assert not site.runs("db", "alpha", within=3 * EVERY - SLACK)
    assert site.runs("db", "alpha", within=EVERY + 2 * SLACK)


def test_failures_of_a_step_count_only_in_a_row(monkeypatch):
    site = Site(monkeypatch, CONF.replace("check_timeout", "fall = 2\n check_timeout"))
    for _ in range(3):
        site.of(PGCHECK)[-1].exit(1)
        assert site.stays(5)
    assert ["succeeded" in event.text for event in site.check_events()] == [False, True] * 3


@pytest.mark.parametrize("program", BOTH)
def test_killed_check_is_no_failure(site, program):
    site.of(program)[-1].kill()
    assert site.stays(5)
    assert site.residents() == BOTH
    assert not site.check_events()


def test_pinger_is_told_the_virtual_ips(monkeypatch):
    text = CONF.replace("254", "254 db.example").replace("run =", "address = 192.0.2.10/24\n run =")
    site = Site(monkeypatch, text)
    assert {process.env.get(VIRTUAL_IPS) for process in site.of(PINGER)} == {"192.0.2.10"}


def test_script_replaces_a_pinger_that_cannot_run(site):
    site.programs[PINGER] = lambda process: process.exit(1, "ModuleNotFoundError")
    site.of(PINGER)[-1].exit()
    assert site.stays(5)
    assert tuple(site.of(PING[0])[-1].argv) == (*PING, "192.0.2.254")
    site.guard.software.failing_checks.add("public")
    assert not site.stays(EVERY + SLACK)


@pytest.mark.parametrize(
    "act",
    [
        lambda site: site.reload(CONF.replace("254", "253").replace("8008", "8009")),
        lambda site: site.node("alpha").restart(0.05),
        lambda site: site.guard.upgrade_guard(),
    ],
    ids=["reload", "restart", "upgrade"],
)
def test_one_process_of_each_check_is_left(site, act):
    act(site)
    assert site.stays(10)
    assert site.residents() == BOTH
    site.of(PGCHECK)[-1].freeze()
    assert not site.stays(EVERY + TIMEOUT + SLACK)


def test_shutdown_does_not_wait_for_the_checks(site):
    site.node("alpha").leave()
    assert site.wait(lambda: not site.node("alpha").up and not site.residents(), 1)


def test_maintenance_of_a_service_suspends_its_check(site):
    assert site.order(Operation.MAINTENANCE_ON, "db") == "OK"
    assert site.stays(2 * EVERY)
    assert site.residents() == [PINGER]
    assert site.order(Operation.MAINTENANCE_OFF, "db") == "OK"
    assert site.stays(5)
    assert site.residents() == BOTH
    assert not site.check_events()


def test_old_guard_gets_no_resident_check_until_its_upgrade(monkeypatch):
    site = Site(monkeypatch, release="1.13.0")
    assert site.of(PINGER)
    assert not site.residents()
    site.guard.upgrade_guard()
    assert site.stays(5)
    assert site.residents() == BOTH


def test_url_checks_are_resident_also_for_a_step_with_a_directory(monkeypatch):
    url = "http://ann:hush@localhost/"
    text = CONF.replace("ping = 192.0.2.254", "run = tcp://localhost:1")
    text = text.replace(f"{PGCHECK} alive http://127.0.0.1:8008", f"{url}\n directory = /srv")
    site = Site(monkeypatch, text)
    assert site.residents() == [URL_CHECKER, URL_CHECKER]
    before = len(site.of(URL_CHECKER))
    assert site.stays(5 * EVERY)
    assert len(site.of(URL_CHECKER)) == before
    assert not any("hush" in str((process.argv, process.env)) for process in site.started)
    (check,) = (process for process in site.of(URL_CHECKER) if process.is_alive and process.input == url)
    check.exit(1, "http://localhost/ answered with status 503")
    assert not site.stays(EVERY)
    assert [event.output for event in site.check_events()] == ["http://localhost/ answered with status 503"]
