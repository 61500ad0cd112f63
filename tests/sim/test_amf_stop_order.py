"""The order in which the guard stops components by itself, and the times for which other nodes wait."""

from __future__ import annotations

from itertools import pairwise

import pytest

from aisexec.services.base.programs import StopPlan
from aisexec.services.failover.amf.names import short_name
from aisexec.services.failover.amf.runner.stop_plans import AFTER_CHARACTERS_MAX, services_before
from aisexec_guard.codec import encode
from aisexec_ipc.layouts.amf import Operation
from tests.harness.failover import Failover, described

AGENT = "agent = ocf:sim:Volume\nstop = %ds"
STORAGE = "agent = ocf:heartbeat:LVM-activate vgname=data\nstop = 2s"
DISK = "mount = /dev/sdb /srv"
PROGRAM = "run = /bin/program"
REQUESTS = ("plan_stop", "run", "start", "mount", "add_address")


def services(**bodies):
    return "".join(f"service {name} {{\n{body}\n}}\n" for name, body in bodies.items())


def stop_times(cluster, name="alpha"):
    return cluster.engine(name)._takeover.stop_times


class Requests:
    """Records what alpha asks its guard about components."""

    def __init__(self, cluster, monkeypatch):
        self.plans: dict[str, StopPlan] = {}
        self.unplanned: list[str] = []
        self.count = 0
        programs = cluster.node("alpha").guard
        for name in REQUESTS:
            monkeypatch.setattr(programs, name, self._recording(getattr(programs, name)))

    def _recording(self, method):
        def record(first, *rest, **more):
            if isinstance(first, StopPlan):
                self.plans[first.component] = first
                self.count += 1
            elif rest[0].startswith("safComp=") and rest[0] not in self.plans:
                self.unplanned.append(rest[0])
            method(first, *rest, **more)

        return record

    def of(self, service):
        """Return the name, `after` and timeout of each planned step, in start order."""
        plans = sorted((one for one in self.plans.values() if one.service == service), key=lambda one: one[2])
        return [(short_name(one.component), one.after, one.timeout) for one in plans]


CHAIN = services(
    lv="agent = ocf:sim:Volume",
    far=f"nodes = beta\nafter = lv\n{PROGRAM}",
    web=f"after = far\ncleanup = /bin/clean\n{DISK}\naddress = 192.0.2.10/24\n{PROGRAM}",
)
WEB = [("cleanup", ["lv"], 10), ("mount", ["lv"], 30), ("address", ["lv"], 30), ("program", ["lv"], 30)]


@pytest.fixture
def chain(monkeypatch):
    cluster = Failover(CHAIN)
    requests = Requests(cluster, monkeypatch)
    assert cluster.start().runs("web", "alpha")
    cluster.pass_time(1)
    return cluster, requests


def test_plan_precedes_every_request_and_follows_after_through_other_nodes(chain):
    _, requests = chain
    assert requests.unplanned == []
    assert requests.of("web") == WEB
    assert requests.of("lv") == [("Volume", [], 2)], "the timeout is that of the agent's metadata"


def test_reload_sends_only_the_plans_that_it_changes(chain):
    cluster, requests = chain
    before = requests.count
    cluster.reload(CHAIN.replace("after = lv\n", ""))
    cluster.pass_time(1)
    assert requests.of("web") == [(name, [], timeout) for name, _, timeout in WEB]
    assert requests.count == before + len(WEB)


def test_restarted_daemon_sends_the_plans_of_what_it_adopts(chain):
    cluster, requests = chain
    requests.plans.clear()
    records = len(cluster.history.records)
    cluster.node("alpha").guard.restart("upgrade")
    cluster.pass_time(5)
    assert not [one for one in cluster.history.records[records:] if getattr(one, "event", "") == "ended"]
    assert (requests.of("web"), requests.of("lv"), requests.unplanned) == (WEB, [("Volume", [], 2)], [])


def test_plans_are_sent_again_after_the_guard_has_stopped_everything(monkeypatch):
    cluster = Failover(services(web=f"nodes = alpha\n{PROGRAM}"))
    requests = Requests(cluster, monkeypatch)
    assert cluster.start().runs("web", "alpha")
    cluster.partition([1], [2, 3])
    assert cluster.runs("web")
    requests.plans.clear()
    cluster.partition([1, 2, 3])
    assert cluster.runs("web", "alpha")
    assert (requests.of("web"), requests.unplanned) == ([("program", [], 30)], [])


def test_plan_of_a_long_chain_fits_into_a_request():
    names = [f"{'s' * 56}{number}" for number in range(200)]
    later = {name: f"after = {other}\n{PROGRAM}" for other, name in pairwise(names)}
    cluster = described(services(**{names[0]: PROGRAM}, **later), 1)
    after = services_before(cluster, cluster.units[-1])
    assert after == names[-2::-1][: len(after)]
    assert AFTER_CHARACTERS_MAX < len(encode(StopPlan("", "", 0, after, 1.0))) < 2 * AFTER_CHARACTERS_MAX


@pytest.mark.parametrize(
    ("bodies", "ordered"),
    [
        ({"a": f"{DISK}\n{PROGRAM}"}, 0),
        ({"a": f"{DISK}\n{AGENT % 2}"}, 2),
        ({"a": f"{STORAGE}\n{DISK}"}, 32),
        ({"a": f"cleanup = /bin/clean\n{DISK}"}, 40),
        ({"a": f"{STORAGE}\nmount = UUID=1234 /srv"}, 32),
        ({"a": f"{STORAGE}\nmount = server:/a=b /srv nfs"}, 2),
        ({"a": f"{STORAGE}\nmount = //server/share /srv cifs"}, 2),
        ({"a": f"{STORAGE}\nmount = /data /srv none bind"}, 2),
        ({"a": AGENT % 2, "b": f"after = a\n{DISK}"}, 32),
        ({"a": AGENT % 2, "b": f"after = a\n{PROGRAM}", "c": f"after = b\n{DISK}\n{AGENT % 3}"}, 35),
        ({"a": f"cleanup = /bin/a\n{PROGRAM}", "b": f"after = a\ncleanup = /bin/b\n{PROGRAM}"}, 20),
        ({"a": f"cleanup = /bin/clean\n{PROGRAM}", "b": AGENT % 20}, 20),
        ({"a": f"{STORAGE}\n{DISK}", "b": AGENT % 40}, 40),
    ],
)
def test_stop_time_of_a_node_follows_the_order_of_its_guard(bodies, ordered):
    assert stop_times(Failover(services(**bodies)).start()).of_node(1) == ordered


BODIES = {"plain": PROGRAM, "quick": f"cleanup = /bin/clean\n{PROGRAM}", "slow": f"{AGENT % 20}\n{PROGRAM}"}
UNEQUAL = services(**{name: f"nodes = alpha beta\n{body}" for name, body in BODIES.items()})


def waits_after_the_lease(cluster):
    """Cut alpha off, and return by how many seconds `quick` and `slow` start after `plain`."""
    assert all(cluster.runs(name, "alpha") for name in BODIES)
    cluster.pass_time(2)
    cluster.partition([1], [2, 3])
    times = []
    for name in BODIES:
        assert cluster.wait(lambda name=name: "beta" in cluster.running(name), 60)
        times.append(cluster.now)
    return [round(time - times[0]) for time in times[1:]]


def test_takeover_of_each_service_waits_for_its_own_stop_time():
    assert waits_after_the_lease(Failover(UNEQUAL).start()) == [10, 20]


def test_outdated_step_is_awaited_in_the_order_of_the_new_file():
    cluster = Failover(services(a=AGENT % 10, b=AGENT % 20)).start()
    cluster.pass_time(2)
    cluster.node("alpha").guard.inject("stuck", "b", 1000)
    changed = (AGENT % 1).replace("\n", " changed=yes\n", 1)  # a new timeout alone would restart nothing
    cluster.reload(services(a=AGENT % 10, b=f"after = a\n{changed}"))
    cluster.pass_time(1)
    assert cluster.engine()._takeover._stop_time == 30


def test_checksum_is_that_of_release_150_if_the_times_of_the_services_are_the_same():
    text = services(a=AGENT % 2, b=f"after = a\n{DISK}\n{AGENT % 3}", c="unit = c", d=f"{PROGRAM}\nstop = x")
    assert stop_times(Failover(text).start()).digest(1) == 456470406


# Systemd units without processes.

UNITS = services(
    nfs="nodes = beta gamma\nunit = nfs-server\nstop = 8s",
    web="nodes = beta gamma\nunit = nginx",
)


def with_nfs(*, missing_on=()):
    cluster = Failover(UNITS)
    for node in cluster.nodes.values():
        node.guard.kernel.systemd.unit("nfs-server").has_processes = False
    for name in missing_on:
        cluster.node(name).guard.kernel.systemd.missing |= {"nfs-server", "nginx"}
    cluster.start().pass_time(2)
    return cluster


def extra_wait_for_nfs(cluster):
    """Cut beta off, and return by how many seconds nfs starts after web."""
    predicted = {row.label: row.after / 1000 for row in cluster.what_if("beta")}
    cluster.partition([2], [1, 3])
    assert cluster.wait(lambda: "gamma" in cluster.running("web", "unit"), 60)
    begin = cluster.now
    assert cluster.wait(lambda: "gamma" in cluster.running("nfs", "unit"), 60)
    assert predicted["nfs"] - predicted["web"] == pytest.approx(cluster.now - begin, abs=0.2)
    return cluster.now - begin


@pytest.mark.parametrize("missing_on", [(), ("alpha",)])
def test_only_the_unit_without_processes_is_awaited_even_by_a_node_that_lacks_it(missing_on):
    assert extra_wait_for_nfs(with_nfs(missing_on=missing_on)) == pytest.approx(8, abs=0.2)


def test_unit_that_is_installed_after_the_daemon_has_started_is_awaited():
    cluster = with_nfs(missing_on=("alpha", "beta", "gamma"))
    assert cluster.order(Operation.LOCK, "gamma") == "OK"  # or it might notice the units first
    for name in ("beta", "gamma"):
        cluster.node(name).guard.kernel.systemd.missing.clear()
    for service in ("nfs", "web"):
        assert cluster.wait(lambda service=service: cluster.running(service, "unit") == ["beta"], 60)
    assert cluster.order(Operation.UNLOCK, "gamma") == "OK"
    cluster.pass_time(1)
    assert extra_wait_for_nfs(cluster) == pytest.approx(8, abs=0.2)


def test_unit_that_is_no_service_is_awaited():
    cluster = Failover(services(backup="unit = backup.timer\nstop = 4s")).start()
    cluster.pass_time(1)
    assert stop_times(cluster).of_node(1) == 4
