"""Notices appear in every member's status, in the log and as alerts, and end without flapping."""

import pytest

from aisexec.config.types.expiry import DAY, Expiry, Role
from aisexec.icmap import text
from aisexec.services.base.machine import DiskProbe
from aisexec.services.base.service import AnomalyError
from aisexec.services.data.msg.limits import Limits
from aisexec.services.data.msg.queue import WORK_QUEUE, Queue
from aisexec.services.data.msg.table import Table
from aisexec.services.failover.alerts.limits import DISK_RECOVERY_TIME
from aisexec.services.notices import gauges, messages
from aisexec.services.notices.engine import Notices
from aisexec.services.notices.gauges import MIB, DiskGauge, QueueGauge
from aisexec.services.notices.latches import CLEAR_CHECKS, Finding
from aisexec.services.notices.wording import describe
from aisexec_ipc import kv
from aisexec_ipc.layouts.msg import MsgAttributes
from aisexec_ipc.state_keys import CATCHING_UP_KEY, COPYING, LOADING
from aisexec_ipc.status.advice import Act
from aisexec_ipc.status.health import Health, NoticeKind
from tests.harness.failover import NAMES
from tests.harness.shared.sim.alerts import sent, started
from tests.harness.shared.sim.amf_role_checks import health as role_health
from tests.harness.shared.sim.amf_role_checks import led_by_beta, successors

ALL = NAMES[:3]
CLEARED = CLEAR_CHECKS + 4
"""The seconds after which the end of a notice has been reported."""

CROWDED = DiskProbe(0, 0.0, 10_000 * MIB, 100 * MIB, 0)
ROOMY = CROWDED._replace(free=5000 * MIB)


@pytest.fixture
def sizes(monkeypatch):
    """Return the counters that every node's store reports. tests/cluster/test_notices.py fills a real one."""
    counters, readings = {"keys": 0, "bytes": 0, "leases": 0}, gauges.store_readings
    name = "aisexec.services.notices.engine.store_readings"
    monkeypatch.setattr(name, lambda _: readings(counters))
    return counters


def shown(cluster, *names):
    """Return the notices on which the named nodes, by default all, agree."""
    (found,) = {tuple((one.kind, one.node) for one in cluster.health(at).notices) for at in names or ALL}
    return list(found)


def events(cluster, topic):
    return [kind for _, kind, _ in sent(cluster) if kind.startswith(topic)]


def catch_up(cluster, name, phase):
    node = cluster.node(name)
    node.executive.map.set(CATCHING_UP_KEY, text(phase))
    node.carry_out()
    cluster.pass_time(0.5)


def test_store_warns_degrades_when_full_and_does_not_flap(sizes):
    cluster, log = started(), []
    cluster.node("beta")._log = lambda subsystem, priority, line: log.append(line)
    for percent in 80, 79, 81, 74, 76, 80:
        sizes["keys"] = kv.KEYS_MAX * percent // 100
        cluster.pass_time(3)
        assert shown(cluster) == [("store_nearly_full", "")]
    health = cluster.health()
    assert health.state is Health.HEALTHY
    assert "80 % of the limit of 300,000 keys. Next step" in health.warnings[-1]
    sizes["leases"] = kv.LEASES_MAX
    cluster.pass_time(4)
    health = cluster.health()
    assert (health.state, health.summary) == (Health.DEGRADED, "store full")
    assert health.problems[0].next_step.endswith("aisctl kv lease revoke LEASE")
    sizes.update(keys=0, leases=0)
    cluster.pass_time(CLEARED)
    assert (shown(cluster), cluster.health().summary) == ([], "healthy")
    assert events(cluster, "store") == ["store_nearly_full", "store_full", "store_recovered"]
    lines = [line.partition(":")[0] for line in log if line.startswith("The key-value store")]
    assert [line.removeprefix("The key-value store ") for line in lines] == [
        "is nearly full",
        "is full and refuses writes that do not fit",
        "is no longer full",
        "has room again",
    ]


def test_no_failover_is_promised_once_the_reserve_is_used_up(sizes):
    cluster = led_by_beta()
    for node in cluster.nodes.values():
        node.executive.map.set("kv.leader_key", text("/service/shop/leader"))
    full = {"keys": kv.KEYS_MAX, "bytes": kv.STORE_BYTES_MAX, "leases": kv.LEASES_MAX}
    reserves = {"keys": kv.RESERVED_KEYS, "bytes": kv.RESERVED_BYTES, "leases": kv.RESERVED_LEASES}
    for unit, reserve in reserves.items():
        sizes.update(full)
        cluster.pass_time(2)
        assert "can still use the reserve" in cluster.health().notices[0].reason
        assert role_health(cluster).state is Health.HEALTHY
        assert successors(cluster, "beta")["db"] == "alpha"
        sizes[unit] += reserve
        cluster.pass_time(2)
        assert cluster.health().notices[0].reason.endswith(f"{unit}. {gauges.NO_RESERVE}.")
        for service in "db", "app":
            assert role_health(cluster, service).reason.startswith("It cannot fail over")
            assert successors(cluster, "beta")[service].startswith("nobody: the key-value store")


def test_restarted_sender_keeps_a_notice_that_is_between_the_thresholds(sizes):
    cluster = started()
    sizes["bytes"] = kv.STORE_BYTES_MAX * 81 // 100
    cluster.pass_time(4)
    sizes["bytes"] = kv.STORE_BYTES_MAX * 77 // 100
    cluster.node("alpha").restart(0.3)
    cluster.pass_time(CLEARED)
    assert (shown(cluster), events(cluster, "store")) == ([("store_nearly_full", "")], ["store_nearly_full"])


@pytest.mark.tier("all")
def test_disk_is_named_on_all_members_until_the_advised_space_is_free():
    cluster = started()
    machine = cluster.node("gamma").machine
    machine.space = CROWDED
    cluster.pass_time(14)
    assert shown(cluster) == [("disk_nearly_full", "gamma")]
    (notice,) = cluster.health().notices
    assert notice.reason.endswith("on gamma is nearly full: 100 MiB are free, and 689 MiB should be.")
    assert notice.next_step == "Free space in /var/lib/corosync on gamma."
    machine.space = CROWDED._replace(free=689 * MIB, seconds=0.6)
    cluster.pass_time(35)
    assert shown(cluster) == [("disk_slow", "gamma")]
    machine.space = ROOMY
    cluster.pass_time(20 + CLEARED + DISK_RECOVERY_TIME)
    assert shown(cluster) == []
    kinds = "disk_nearly_full", "disk_slow", "disk_recovered"
    assert sent(cluster) == [("alpha", kind, "gamma") for kind in kinds]


@pytest.mark.tier("all")
def test_certificate_warns_30_days_ahead_and_degrades_when_it_has_expired():
    cluster = started()
    node = cluster.node("gamma")
    node.executive.map.set("kv.tls_certificate", text("/tls/server.crt"))
    now = node.executive.services[Notices.id].context.wall_time // 10**9
    expiries = [Expiry(now + 31 * DAY, "a date", "/tls/server.crt", Role.SERVER)]
    node.machine.expiries = lambda certificate, client_ca: expiries
    for days, kinds, state in (
        (0, [], Health.HEALTHY),
        (2, ["certificate_expiring"], Health.HEALTHY),
        (30, ["certificate_expired"], Health.DEGRADED),
        (-365, [], Health.HEALTHY),
    ):
        expiries[0] = expiries[0]._replace(time=expiries[0].time - days * DAY)
        cluster.pass_time(CLEARED)
        assert (shown(cluster), cluster.health().state) == ([(kind, "gamma") for kind in kinds], state)
        assert all("aisctl gateway server-cert" in one.next_step for one in cluster.health().notices)
    cluster.pass_time(DISK_RECOVERY_TIME)
    kinds = "certificate_expiring", "certificate_expired", "certificate_renewed"
    assert sent(cluster) == [("alpha", kind, "gamma") for kind in kinds]


@pytest.mark.parametrize(("phase", "work"), [(LOADING, "reading its journal"), (COPYING, "copying")])
def test_node_that_catches_up_degrades_the_status_of_all_members(phase, work):
    cluster = started()
    catch_up(cluster, "beta", phase)
    for health in map(cluster.health, ALL):
        (problem,) = health.problems
        assert (health.exit_status, health.summary) == (1, "beta: catching up")
        assert problem.reason.startswith(f"beta is {work}")
        assert [step.act for step in problem.advice.steps] == [Act.WAIT]
    catch_up(cluster, "beta", "")
    assert [cluster.health(at).summary for at in ALL] == ["healthy"] * 3


def test_incomplete_replicas_clear_nothing(sizes):
    cluster = started()
    sizes["keys"] = kv.KEYS_MAX
    cluster.pass_time(4)
    for name in ALL:
        catch_up(cluster, name, LOADING)
    sizes["keys"] = 0
    cluster.pass_time(CLEARED)
    assert (shown(cluster)[0], events(cluster, "store")) == (("store_full", ""), ["store_full"])


@pytest.mark.tier("all")
def test_notices_neither_cause_nor_delay_a_failover(sizes):
    def failover_time(has_notices):
        cluster = started()
        if has_notices:
            sizes["keys"] = kv.KEYS_MAX
            for name in ALL:
                cluster.node(name).machine.space = CROWDED._replace(seconds=1.0)
        cluster.pass_time(35)
        assert (len(shown(cluster)), cluster.running("web")) == (7 * has_notices, ["alpha"])
        began = cluster.now
        cluster.node("alpha").power_off()
        assert cluster.runs("web", "beta")
        assert "alpha" not in {node for _, node in shown(cluster, "beta", "gamma")}
        return cluster.now - began

    assert failover_time(False) == pytest.approx(failover_time(True), abs=0.25)


def test_journal_that_may_still_grow_counts_against_the_free_space():
    def is_bad(live, journal):
        probe = DiskProbe(1, 0.0, 2000 * MIB, 1000 * MIB, journal * MIB)
        (reading,) = DiskGauge().readings("/d", probe, live * MIB)
        return reading.is_bad

    assert [is_bad(0, 0), is_bad(256, 256), is_bad(256, 800)] == [False, True, False]


@pytest.mark.parametrize(
    ("state", "run", "named"), [(1000, 8, "/run"), (1, 8, "/run"), (1, 21, "/d"), (1000, 22, "")]
)
def test_full_run_and_full_state_directory_share_one_notice(state, run, named):
    (reading,) = DiskGauge().readings("/d", DiskProbe(1, 0.0, 2000 * MIB, state * MIB, 0, run * MIB), 0)
    assert (reading.finding.subject if reading.is_bad else "", reading.is_good) == (named, not named)


def test_one_slow_write_is_no_slow_disk():
    gauge, durations = DiskGauge(), (0.01, 30.0, 0.01, 0.01, 30.0, 0.6)
    probes = (DiskProbe(serial, seconds, 0, 0, 0) for serial, seconds in enumerate(durations, start=1))
    found = [any(one.is_bad for one in gauge.readings("/d", probe, 0)) for probe in probes]
    assert found == [False] * 5 + [True]


def table_of(*queues):
    table = Table()
    for name, flags, used, count in queues:
        queue = table.names[name] = Queue(None, name, MsgAttributes((1000, 0, 0, 0), 0, flags))
        queue.areas[0].used = used
        queue.areas[0].messages.extend([b""] * count)
        table.bytes += used
    return table


@pytest.mark.parametrize(
    ("queues", "reason"),
    [
        ([(b"a", 0, 799, 7), (b"jobs", WORK_QUEUE, 10, 10)], None),
        ([(b"a", 0, 10, 8)], "Queue 'a' is at 80 % of the limit of 10 messages."),
        (
            [(b"a", 0, 800, 1), (b"jobs", WORK_QUEUE, 900, 1)],
            "Queue 'jobs' is at 90 % of the limit of 1,000 bytes, and 1 more at 80 % or above.",
        ),
        (
            [(name, 0, 600, 1) for name in (b"a", b"b", b"c", b"d")],
            "All queues together are at 80 % of the limit of 3,000 bytes (msg.bytes).",
        ),
    ],
)
def test_fullest_queue_is_named(queues, reason):
    (reading,) = QueueGauge().readings(table_of(*queues), Limits(messages=10, bytes=3000))
    assert (describe(reading.finding).reason if reading.is_bad else None) == reason


def test_many_queues_take_several_checks(monkeypatch):
    monkeypatch.setattr(gauges, "QUEUES_PER_CHECK", 2)
    gauge, table = QueueGauge(), table_of((b"a", 0, 1, 1), (b"b", 0, 1, 1), (b"c", 0, 900, 1))
    found = [[one.finding.subject for one in gauge.readings(table, Limits())] for _ in range(4)]
    assert found == [[], ["c"], [], ["c"]]


def test_report_keeps_only_known_kinds_and_printable_text():
    report = messages.encode([("later", "", ""), Finding(NoticeKind.DISK_SLOW, "/d\n", "x")])
    assert messages.decode(report) == (Finding(NoticeKind.DISK_SLOW, "/d?", "x"),)


@pytest.mark.parametrize("body", [b"", b"{}", b'[["disk_slow"]]', b"[[1,2,3]]", b"\xff"])
def test_malformed_report_is_an_anomaly(body):
    with pytest.raises(AnomalyError):
        messages.decode(messages.encode([])[:-2] + body)
