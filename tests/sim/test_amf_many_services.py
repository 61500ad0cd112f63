"""Tests that AMF's work grows linearly with the number of services, and that their state fits its limits."""


import pytest

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.limits import ADDRESSES_TESTED, SERVICES_TESTED
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.services.failover.amf.cluster.leftover_tracker import LeftoverTracker
from aisexec.services.failover.amf.messages import LeftoverReport
from aisexec.services.failover.amf.table.admin_state import (
    pack_admin_state,
    restore_admin_state,
)
from aisexec.services.failover.amf.table.stamps import Stamps
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.layouts import amf
from aisexec_ipc.layouts.amf import Admin, AmfRequest, Entity, Operation
from aisexec_ipc.layouts.sa import pack_name
from tests.harness.failover import Failover, described
from tests.harness.function_calls import executed_lines, function_calls
from tests.harness.many_services import (
    AGENT,
    DEPENDENT,
    DISK,
    PROGRAM,
    UNIT,
    ManyServices,
    addresses,
    services,
)
from tests.harness.simulated import Client


def work(count):
    cluster = ManyServices(count, (PROGRAM, DEPENDENT, AGENT, UNIT, DISK))
    with executed_lines("aisexec.services.failover.amf") as counted:
        cluster.start_all()
        cluster.add_service()
        cluster.lose_alpha()
        cluster.put_beta_on_standby()
    return counted


@pytest.mark.tier("all")
@pytest.mark.timeout(400)
def test_no_function_does_quadratic_work():
    """Four times as many services cause 16 times the work in a function that scans them on each input."""
    few, many = work(5), work(20)
    assert many.total() > few.total() > 0
    assert {name: (few[name], lines) for name, lines in many.items() if lines > 7 * few[name] + 600} == {}


@pytest.mark.parametrize("count", [20, 40])
def test_removal_of_many_services_from_one_node_sends_few_reports(monkeypatch, count):
    """Each report lists all leftovers, and a single node gets its own at once."""
    cluster, sizes, on_report = Failover(services(count), nodes=1), [], LeftoverTracker.on_report

    def note(tracker, sender, report):
        if isinstance(report, LeftoverReport):
            sizes.append(len(report.leftovers))
        on_report(tracker, sender, report)

    cluster.start()
    cluster.pass_time(8.0)
    monkeypatch.setattr(LeftoverTracker, "on_report", note)
    cluster.reload(services(1))
    cluster.pass_time(2.0)
    assert cluster.engine("alpha").local.runs_as_configured
    assert sizes[0] == count - 1
    assert len(sizes) <= 3


def test_removal_of_addresses_does_no_quadratic_work():
    def removal(count):
        cluster = Failover(addresses(count))
        cluster.start()
        cluster.pass_time(8.0)
        assert cluster.engine("alpha").local.is_busy
        with function_calls("aisexec.services.failover.amf", "aisexec.config.types") as counted:
            cluster.reload(addresses(1))
            cluster.pass_time(2.0)
        assert cluster.engine("alpha").local.runs_as_configured
        return counted

    few, many = removal(10), removal(40)
    assert {name: (few[name], calls) for name, calls in many.items() if calls > 7 * few[name] + 100} == {}


def test_reload_does_not_analyse_unchanged_steps():
    def analyses(count):
        cluster = ManyServices(count)
        cluster.start_all()
        with function_calls("aisexec.services.failover.amf", "aisexec.config.types") as counted:
            cluster.add_service()
        costly = (".resource_key", ".setup", ".with_names", ".is_named_after_node")
        return {name: calls for name, calls in counted.items() if name.endswith(costly)}

    assert analyses(2) == analyses(6) != {}


def test_takeover_time_runs_from_the_loss_of_the_node():
    cluster = ManyServices(10)
    cluster.start_all()
    began = cluster.now
    cluster.lose_alpha()
    counters = cluster.engine("beta").counters()
    for name in ("takeover_ms_last", "takeover_ms_max"):  # the loss dates from the last token
        assert counters[name] / 1000 == pytest.approx(cluster.now - began, abs=0.5)


def test_pages_of_a_listing_show_one_moment(monkeypatch):
    cluster = ManyServices(3)
    cluster.start_all()
    before = list(cluster.rows())
    client = cluster.admit(cluster.node("alpha"), 4001, amf.SERVICE_NAME, Client)
    layout = amf.AMF_LIST_REQUEST

    def page(skip):
        request = amf.AmfListRequest(AmfRequest.LIST, layout.size, skip=skip, entity=pack_name(b""))
        return list(amf.unpack_rows(client.call(layout.pack(request))))

    with monkeypatch.context() as patch:
        patch.setattr(amf, "LISTED_BYTES", 1)
        (first,) = page(0)
    assert cluster.order(Operation.LOCK, "s0") == "OK"
    cluster.wait_active([1, 1])
    assert [first, *page(1)] == before
    assert page(0) == list(cluster.rows()) != before


def lock_each(table):
    table.admin_time += 1
    table.admin |= {(Entity.INSTANCE, number): Admin.LOCKED for number in range(len(table.assignments))}
    table.admin |= {(Entity.UNIT, number): Admin.LOCKED for number in range(len(table.units))}
    table.admin_stamps = Stamps(table.admin_time)


def test_a_lock_on_every_service_and_unit_is_restored():
    cluster = described(services(SERVICES_TESTED), 3)
    locked, restored = Table(cluster), Table(cluster)
    lock_each(locked)
    content = pack_admin_state(locked)
    assert restore_admin_state(restored, content)
    assert restored.admin == locked.admin


@pytest.mark.tier("all")
@pytest.mark.timeout(600)
def test_stopped_services_stay_stopped_after_a_restart_of_all_nodes():
    cluster = ManyServices(SERVICES_TESTED)
    cluster.start_all()
    for name in ("alpha", "beta", "gamma"):  # 4,000 commands would take too long
        lock_each(cluster.engine(name).table)
    assert cluster.order(Operation.LOCK, "cluster") == "OK"
    cluster.wait_active([])
    before = dict(cluster.engine().table.admin)
    for node in cluster.nodes.values():
        node.power_off()
    cluster.start()
    cluster.wait_active([])
    assert cluster.engine().table.admin == before


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("excess", [0, 1])
@pytest.mark.parametrize(("text", "tested"), [(services, SERVICES_TESTED), (addresses, ADDRESSES_TESTED)])
def test_more_than_tested_causes_a_warning(text, tested, excess):
    problems = Problems()
    root = parse(text(tested + excess).encode(), "amf.conf", problems)
    assert build_cluster(root, [Node(1, "192.0.2.1", "alpha")], problems).groups
    assert [f"only {tested} are tested" in str(found) for found in problems.found] == [True] * excess
