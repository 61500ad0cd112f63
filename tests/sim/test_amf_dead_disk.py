"""The probe of a `mount` step's disk, and the record of the processes that are killed for a disk."""

import pytest

from aisexec_guard.core.effects import ReadDevice
from aisexec_ipc.layouts.amf import Operation
from aisexec_ipc.status.health import Health
from aisexec_tools.sim.guard.processes import Process
from tests.harness.failover import Failover, QuorumOptions
from tests.harness.shared.sim.configurations import FENCE, TWO
from tests.harness.shared.sim.fencing import without_quorum

DB = "service db {\nmount = /dev/sdb /srv\nrun = /bin/db\n}\n"
FOREVER = 3600.0
ERROR = "mount cannot read /dev/sdb: Input/output error"


class Site(Failover):
    """A cluster in which alpha is active. `reads` lists its guard's reads."""

    def __init__(self, conf=DB, *, nodes=2, has_old_member=False):
        super().__init__(conf, nodes=nodes, keys=FENCE, quorum=QuorumOptions(two_node=nodes == 2))
        self.node("beta").is_previous_release = has_old_member
        self.guard, self.reads = self.node("alpha").guard, []
        read = self.guard.kernel.handlers[ReadDevice]
        self.guard.kernel.handlers[ReadDevice] = lambda effect: (self.reads.append(effect), read(effect))
        assert self.start().wait(lambda: "alpha" in self.running("db", "mount"), 20)
        self.pass_time(1)

    @property
    def service(self):
        return self.health("beta").services[0]

    def recorded(self):
        return "\n".join(event.text for event in self.read_events("db", "beta"))

    def await_reads(self, count):
        total = len(self.reads) + count
        assert self.wait(lambda: len(self.reads) >= total, 11 * count)
        self.pass_time(1)

    def assert_undisturbed(self):
        assert (self.running("db"), self.service.state) == (["alpha"], Health.HEALTHY), self.service.reason
        assert "stop of step" not in self.recorded()


CASES = {
    "plain": lambda site: None,
    "restarted daemon": lambda site: site.guard.restart("upgrade"),
    "upgraded guard": lambda site: site.guard.upgrade_guard(),
    "reload": lambda site: site.reload(DB.replace("/bin/db", "/bin/db\nstop = 9s")),
}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("case", [*CASES, "old member"])
def test_dead_disk_fails_over(case):
    site = Site(has_old_member=case == "old member")
    site.guard.inject("fail read", "db", FOREVER)
    site.await_reads(1)
    assert (site.service.state, ERROR in site.service.reason) == (Health.DEGRADED, True)
    CASES.get(case, CASES["plain"])(site)
    assert site.runs("db", "beta", within=20)
    site.pass_time(10)
    assert (site.running("db"), site.node("alpha").powered) == (["beta"], True)
    assert ERROR in site.recorded()
    assert site.recorded().count("start of step mount") == 2


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("case", CASES)
def test_hung_read_degrades_the_service_and_stops_nothing(case):
    site = Site(nodes=3 if case == "reload" else 2)  # the harness reloads a file without two_node
    site.guard.inject("hang read", "db", FOREVER)
    site.await_reads(1)
    CASES[case](site)
    site.pass_time(25)
    assert (site.service.state, len(site.reads)) == (Health.DEGRADED, 1)
    assert "a read of /dev/sdb has not returned" in site.service.reason
    site.guard.inject("hang read", "db", 0)
    site.pass_time(2)
    site.assert_undisturbed()


@pytest.mark.parametrize("is_repaired", [False, True])
def test_survivor_without_quorum_keeps_the_service_until_it_can_fail_over(is_repaired):
    cluster = Failover(DB, nodes=2, keys=FENCE, quorum=TWO)
    assert cluster.start().runs("db", "alpha")
    without_quorum(cluster).node("alpha").guard.inject("fail read", "db", 20 if is_repaired else FOREVER)
    cluster.pass_time(25)
    assert cluster.running("db") == ["alpha"]
    cluster.node("beta").start()
    assert cluster.runs("db", "beta", within=15) is not is_repaired


def test_errors_count_only_in_a_row():
    site = Site()
    for seconds, reads in [(FOREVER, 2), (0, 1)] * 2:
        site.guard.inject("fail read", "db", seconds)
        site.await_reads(reads)
    site.assert_undisturbed()


def test_hung_read_delays_no_move_and_is_not_repeated_for_the_next_mount():
    site = Site()
    site.guard.inject("hang read", "db", FOREVER)
    site.await_reads(1)
    for node in ("beta", "alpha"):
        assert site.order(Operation.SI_SWAP, "db", node) == "OK"
        assert site.runs("db", node, within=1)
        site.pass_time(12)
        assert site.service.state is (Health.HEALTHY if node == "beta" else Health.DEGRADED)
    assert len(site.reads) == 1


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("entity", ["alpha", "db"])
@pytest.mark.parametrize("is_repaired", [False, True])
def test_maintenance_postpones_the_failover(entity, is_repaired):
    site = Site()
    assert site.order(Operation.MAINTENANCE_ON, entity) == "OK"
    site.guard.inject("fail read", "db", 20 if is_repaired else FOREVER)
    site.pass_time(25)
    assert site.running("db") == ["alpha"]
    assert site.order(Operation.MAINTENANCE_OFF, entity) == "OK"
    assert site.runs("db", "beta", within=16) is not is_repaired


@pytest.mark.parametrize(
    ("mount", "reads"),
    [
        ("/dev/sdb /srv\ncheck = /bin/true\nevery = 1h\nrun = /bin/other", 1),
        ("/dev/sdb /srv ext4 ro", 0),
        ("nas:/srv /srv nfs", 0),
        ("/dev/sdb /srv\ncopies = all", 0),
    ],
)
def test_only_exclusive_disks_are_read_whatever_their_check(mount, reads):
    site = Site(DB.replace("/dev/sdb /srv", mount))
    site.pass_time(12)
    assert len(site.reads) == reads


@pytest.mark.parametrize("cause", ["stop", "guard"])
def test_history_names_the_processes_that_are_killed_for_a_disk(cause):
    site = Site()
    kernel = site.guard.kernel
    kernel.mounts.use(kernel.mounts.at("/srv"), Process(kernel, "shell"))
    kernel.mounts.copy_into_namespace(kernel.mounts.at("/srv"), Process(kernel, "idle"))
    if cause == "stop":
        assert site.order(Operation.LOCK, "db") == "OK"
    else:
        site.guard.kill_guard()
    site.pass_time(35)
    for name in ("shell", "idle"):
        assert site.recorded().count(f"stop of step mount killed users of its disk: {name}") == 1
