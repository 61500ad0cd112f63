"""Consecutive virtual IPs start and stop together, and are matched by value when amf.conf changes."""

from itertools import count, pairwise, permutations

import pytest

from aisexec.config.types.step_changes import step_changes, with_running_names
from aisexec.services.configuration.distribution.messages import Result
from aisexec.services.failover.amf.limits import ADDRESSES_AT_ONCE_MAX
from aisexec_ipc.layouts.amf import Operation
from aisexec_tools.sim.guard.machine import Kind
from tests.harness.failover import described
from tests.harness.shared.sim.distribution import apply, make, request, write

PROBE_TIME = 0.12
DB, WEB = "run = /bin/db", "run = /bin/web"


def ip(number):
    return f"198.51.100.{number}/24"


def text_of(lines, name="web"):
    """Return a service. A number stands for an address."""
    lines = (f"address = {ip(line)}" if isinstance(line, int) else line for line in lines)
    return f"service {name} {{\n" + "\n".join(lines) + "\n}\n"


class Site:
    """Three nodes with one service on alpha. No address may ever be on two nodes."""

    def __init__(self, lines):
        self.cluster = cluster = make()
        self.alpha, self.beta = cluster.node("alpha"), cluster.node("beta")
        self.changes, self.added_at = [], []
        for node in cluster.nodes.values():
            write(node, text_of(lines))
            self._watch(node.guard.kernel.network._machine)
        cluster.start()
        assert cluster.wait(lambda: self.is_active_on("alpha"), 20)
        cluster.pass_time(0.5)
        self.changes.clear()

    def _watch(self, machine):
        held = set()

        def on_change(thing, by_itself, notify=machine.on_change):
            notify(thing, by_itself)
            if machine.holds(thing) == (thing in held):
                return
            held.symmetric_difference_update({thing})
            sign, name = "+" if machine.holds(thing) else "-", thing.component.split(",")[0].split("=")[1]
            if thing.kind is Kind.ADDRESS:
                name = thing.name.removesuffix("/24").rpartition(".")[2]
                self.added_at += [self.cluster.now] * (sign == "+")
                assert sum(node.guard.kernel.network.has(thing.name) for node in self.nodes) <= 1
            self.changes.append(sign + name)

        machine.on_change, machine.times["probe"] = on_change, PROBE_TIME

    @property
    def nodes(self):
        return self.cluster.nodes.values()

    def is_active_on(self, name):
        units = self.cluster.engine(name).local.neighbours.units.values()
        return any(unit.is_assigned_active and unit.runs_as_assigned for unit in units)

    def placement(self):
        """Return the addresses of each node that has any."""
        found = ({text for _, text in node.guard.kernel.network.addresses} for node in self.nodes)
        return list(filter(None, found))

    def batches(self):
        return 1 + sum(later - earlier > PROBE_TIME / 2 for earlier, later in pairwise(self.added_at))

    def changes_in(self, seconds):
        self.cluster.pass_time(seconds)
        changes, self.changes = self.changes, []
        return " ".join(changes)

    def change(self, text):
        outcome = apply(self.cluster, text)
        assert outcome.result is Result.APPLIED
        return outcome.services[0][2]


@pytest.mark.parametrize(
    ("lines", "batches"),
    [
        (range(1, 81), 1),
        pytest.param(range(1, ADDRESSES_AT_ONCE_MAX + 2), 2, marks=pytest.mark.tier("all")),
        ([1, 2, DB, 3, 4, WEB], 2),
        ([f"address = {ip(1)} eth1", 2, f"address = {ip(3)} eth1", 4], 2),
    ],
)
def test_consecutive_addresses_share_one_round_of_probes(lines, batches):
    assert Site(lines).batches() == batches


def test_addresses_are_removed_together():
    site = Site(range(1, 11))
    site.alpha.guard.kernel.network._machine.times["withdraw"] = 0.5
    assert site.cluster.order(Operation.LOCK, "alpha") == "OK"
    assert site.cluster.wait(lambda: site.is_active_on("beta"), 1)


def test_names_stay_unique_and_unchanged_addresses_stay_through_any_two_edits():
    editions = [lines for size in (1, 2, 3) for lines in permutations((1, 2, 3, 4), size)]
    steps = {lines: described(text_of(lines), 1).units[0].components for lines in editions}
    for first, second in permutations(editions, 2):
        running = with_running_names(steps[first], steps[1, 2, 3])
        matched = with_running_names(steps[second], running)
        assert len({step.name for step in matched}) == len(second)
        kept = step_changes(running, matched, {}).kept.values()
        assert {step.address for step in kept} == set(map(ip, {*first} & {*second}))


EDITS = {
    "deleted": ([1, 2, 3], [2, 3], "-1"),
    "inserted": ([1, 2, 3], [4, 1, 2, 3], "+4"),
    "replaced": ([1, 2, 3], [4, 2, 3], "-1 +4"),
    "shifted": ([1, 2, 3], [2, 3, 4], "-1 +4"),
    "reordered": ([1, 2, 3], [3, 1, 2], ""),
    "between programs": ([DB, 1, 2, WEB], [DB, 4, 1, 2, WEB], "-web +4 +web"),
}


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("is_adopted", [False, True])
@pytest.mark.parametrize("edit", EDITS)
def test_edit_leaves_the_other_addresses_alone(edit, is_adopted):
    old, new, expected = EDITS[edit]
    site = Site(old)
    if is_adopted:
        assert site.cluster.order(Operation.MAINTENANCE_ON, "alpha") == "OK"
    site.change(text_of(new))
    if is_adopted:
        site.alpha.restart(0.05)
        assert site.changes_in(3) == ""
        assert site.cluster.order(Operation.MAINTENANCE_OFF, "alpha") == "OK"
    assert site.changes_in(2) == expected
    site.alpha.restart(0.05)
    assert site.changes_in(3) == ""
    assert site.cluster.order(Operation.LOCK, "alpha") == "OK"
    assert site.cluster.wait(lambda: site.is_active_on("beta"), 5)
    assert site.placement() == [{ip(line) for line in new if isinstance(line, int)}]


def test_deleted_address_restarts_the_steps_below_as_previewed():
    site = Site([1, 2, WEB])
    assert site.change(text_of([2, WEB])) == f"stops {ip(1)}; restarts program; keeps {ip(2)}"
    assert site.changes_in(2) == "-program -1 +program"


def test_address_that_goes_to_another_service_waits_for_its_removal():
    site = Site([1, 2, 3])
    site.change(text_of([1, 2, 3]) + text_of(["nodes = beta", 4], "other"))
    assert site.changes_in(2) == "+4"
    site.alpha.guard.inject("hang withdraw", "web", 3)
    site.change(text_of([2, 3]) + text_of(["nodes = beta", 5, 4, 1], "other"))
    assert site.changes_in(2) == ""
    assert site.changes_in(3) == "-1 +5 +1"
    site.alpha.guard.inject("hang withdraw", "web", 3)
    site.change(text_of([3]) + text_of(["nodes = gamma", 5, 4, 2, 1], "other"))
    assert "+2" not in site.changes_in(2)
    site.cluster.pass_time(3)
    assert site.placement() == [{ip(3)}, set(map(ip, (1, 2, 4, 5)))]


def test_lost_address_restarts_without_its_neighbours():
    site = Site([DB, 1, 2, 3, WEB])
    site.alpha.guard.kernel.network.conflict(ip(2), is_lost=True)
    assert site.changes_in(3) == "-2 -web +2 +web"


def test_addresses_that_are_lost_together_are_one_failure():
    site = Site([DB, *range(1, 9), WEB])
    for number in range(1, 8):
        site.alpha.guard.kernel.network.conflict(ip(number), is_lost=True)
    changes = site.changes_in(0.8).split()
    assert not site.cluster.engine("alpha").table.troubles
    assert changes[-1] == "+web"
    assert "-8" not in changes


def test_address_in_use_is_retried_alone_and_then_fails_the_service_over():
    site = Site([1, 2, 3, WEB])
    site.beta.guard.kernel.network.neighbours.add(ip(2))
    assert site.cluster.order(Operation.LOCK, "alpha") == "OK"
    assert site.changes_in(8) == "-program -3 -2 -1 +1 +3 -3 -1 +1 +2 +3 +program"
    assert any(f"address-2 failed to start: {ip(2)} is in use" in str(line) for line in site.cluster.log(2))


def test_first_checks_that_all_fail_cost_one_start_timeout_for_each_attempt():
    site = Site(["address = " + " ".join(map(ip, range(1, 11))), "check = /bin/reachable", "start = 1s"])
    site.beta.guard.inject("ill", "web", 60)
    assert site.cluster.order(Operation.LOCK, "alpha") == "OK"
    assert site.cluster.wait(lambda: site.is_active_on("gamma"), 6)


def crash(site, node):
    node.end("crash")
    site.cluster.pass_time(0.05)
    node.start()


def isolate(site, node):
    site.cluster.partition((node.nodeid,), tuple({1, 2, 3} - {node.nodeid}))
    site.cluster.pass_time(6)
    site.cluster.heal()


def edit_again(site, node):
    site.lines = [5, 3, 1]
    while apply(site.cluster, text_of(site.lines), "gamma").result is not Result.APPLIED:
        site.cluster.pass_time(0.02)


INTERRUPTIONS = {
    "restart": lambda site, node: node.restart(0.05),
    "crash": crash,
    "guard": lambda site, node: node.guard.kill_guard(),
    "upgrade": lambda site, node: node.guard.upgrade_guard(),
    "power": lambda site, node: node.power_off(),
    "partition": isolate,
    "lock": lambda site, node: site.cluster.order(Operation.LOCK, "alpha" if node is site.alpha else "beta"),
    "conflict": lambda site, node: node.guard.kernel.network.conflict(ip(3), is_lost=True),
    "netlink": lambda site, node: [node.guard.inject(f"fail {verb}", "web", 0.3) for verb in OPERATIONS],
    "edit": edit_again,
}
OPERATIONS = "probe", "assign", "withdraw"


def interrupt(transition, interruption, step):
    """Interrupt a transition after `step` requests to the kernel or answers. Return False if it has fewer."""
    site = Site([3, 1, 2])
    site.lines, cluster, steps = [3, 1, 2], site.cluster, []
    node = site.beta if transition == "start" else site.alpha
    machine = node.guard.kernel.network._machine

    def perform(operation, component, act, answer, perform=machine.perform):
        steps.append(operation)
        machine.times[operation] = 0.004 * min(len(steps), 20)  # the answers arrive one by one
        perform(operation, component, act, lambda result: (steps.append(operation), answer(result)))

    machine.perform = perform
    if transition == "edit":
        site.lines = [2, 4, 5]
        request(cluster.node("gamma"), text_of(site.lines))
    else:
        assert cluster.order(Operation.LOCK, "alpha") == "OK"
    if not cluster.wait(lambda: len(steps) >= step, 2):
        return False
    INTERRUPTIONS[interruption](site, node)
    cluster.pass_time(1)
    wanted = [set(map(ip, site.lines))]
    assert cluster.wait(lambda: site.placement() == wanted, 30), (step, site.changes)
    cluster.pass_time(1)
    assert site.placement() == wanted, (step, site.changes)
    assert not [line for nodeid in cluster.nodes for line in cluster.log(nodeid) if "anomaly" in str(line)]
    return True


@pytest.mark.tier("all")
@pytest.mark.parametrize("interruption", INTERRUPTIONS)
@pytest.mark.parametrize("transition", ["start", "stop", "edit"])
def test_batch_that_is_interrupted_at_any_step_ends_whole_on_one_node(transition, interruption):
    assert next(step for step in count(1) if not interrupt(transition, interruption, step)) > 6
