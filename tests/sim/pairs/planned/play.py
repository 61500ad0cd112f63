"""The phases of a pair of planned steps: a healthy cluster, the two steps, and their undoing."""

from inspect import isgenerator
from itertools import pairwise

from aisexec_ipc.status.health import Health
from tests.sim.pairs.planned import steps
from tests.sim.pairs.planned.checkers import CHECKERS, differences
from tests.sim.pairs.planned.cluster import Cluster
from tests.sim.pairs.planned.machines import TIMEOUTS
from tests.sim.pairs.planned.table import Step, Timing
from tests.sim.pairs.play import check_safety

TICK = 0.1
"""The seconds between two looks of the operator."""

REST_TIME = 2.0
"""The seconds without an action after which a cluster that is as the operator has asked counts as at rest."""

IDLE_TIME_MAX = 30.0
"""The seconds for which a cluster may do nothing although it is not as the operator has asked."""

PHASE_TIME_MAX = 3 * sum(TIMEOUTS.values())


class Operator:
    def __init__(self, cluster):
        self.cluster = cluster
        self._running = []
        self._undoings = []
        self._activity = ()
        self.changes = [0.0]
        """The times at which a step has begun, or the machines' activity has changed."""

    def begin_first_step(self):
        cluster, pair = self.cluster, self.cluster.pair
        self.wait_for_rest("the start")
        if pair.first is Step.START:
            assert steps.set_stopped(cluster, pair.random("stopped").choice(cluster.services), True)
            self.wait_for_rest("the preparation")
        cluster.slow_down()
        self.changes = [cluster.site.now]
        self.begin(pair.first, pair.random("first"))

    def begin(self, step, random):
        self.cluster.site.mark(None, "fault", f"step: {step}")
        result = getattr(steps, step)(self.cluster, random)
        if isgenerator(result):
            self._running.append(result)
        elif result:
            self._undoings.append(result)

    def wait_until(self, at):
        site = self.cluster.site
        while site.now < at:
            self._running = [step for step in self._running if next(step, "ended") is None]
            site.wait(max(min(TICK, at - site.now), 1e-6))
            steps.note_fault(self.cluster)
            if (activity := self.cluster.activity) != self._activity:
                self._activity = activity
                self.changes.append(site.now)

    def wait_for_rest(self, phase, judge=differences):
        """Wait until the cluster is as the operator has asked, and note it if that does not happen."""
        cluster, site = self.cluster, self.cluster.site
        began = site.now
        found = ["the steps do not end"]
        while site.now < began + PHASE_TIME_MAX and not cluster.misplacements:
            self.wait_until(site.now + 1.0)
            idle_time = site.now - max(began, self.changes[-1])
            if not (self._running or self._activity) and idle_time >= REST_TIME:
                found = list(judge(cluster))
                if not found or idle_time > IDLE_TIME_MAX:
                    break
            elif idle_time > max(TIMEOUTS.values()) + IDLE_TIME_MAX:
                break
        if found and not cluster.misplacements:
            cluster.misplacements += [f"at {site.now:.0f} s, after {phase}, {text}" for text in found]
            if site.traced and (status := cluster.aisctl("status")):
                site.mark(None, "fault", status.output)

    def undo(self):
        """Undo the steps in either order. One may be refused until the other is undone."""
        cluster = self.cluster
        pending = cluster.pair.random("undo").sample(self._undoings, len(self._undoings))
        for undoing in pending * 2:
            if undoing in pending and undoing():
                pending.remove(undoing)
                self.wait_for_rest("an undoing")
        if pending and not cluster.misplacements:
            cluster.misplacements.append("a step cannot be undone")
        self.wait_for_rest("all undoings", _final_differences)


def _final_differences(cluster):
    yield from differences(cluster)
    if (health := cluster.health()).state is not Health.HEALTHY:
        yield f"the cluster is not healthy: {health.summary}"


def _moment_during_first_step(pair):
    """Play the first step alone, and draw a moment. A short action is as likely to be hit as a long one."""
    operator = Operator(Cluster(pair))
    try:
        operator.begin_first_step()
        operator.wait_for_rest("the first step")
    finally:
        operator.cluster.site.end()
    random = pair.random("moment")
    since, until = random.choice(list(pairwise(operator.changes)) or [(0.0, 0.0)])
    # Early moments are more likely, because the second step then has the longest wait.
    return since + (until - since) * random.random() ** 3


def play(cluster):
    """Play the cluster's pair, and return its violations as texts."""
    pair, operator = cluster.pair, Operator(cluster)
    try:
        moment = _moment_during_first_step(pair) if pair.timing is Timing.DURING else None
        operator.begin_first_step()
        if moment is None:
            operator.wait_for_rest("the first step")
        else:
            operator.wait_until(moment)
        operator.begin(pair.second, pair.random("second"))
        operator.wait_for_rest("both steps")
        operator.undo()
        checkers = () if cluster.fault else CHECKERS
        violations = [f"{check.__name__}: {text}" for check in checkers for text in check(cluster)]
        return violations + check_safety(cluster)
    finally:
        cluster.site.end()
