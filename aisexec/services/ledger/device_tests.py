"""Chooses the member that tests each node's fence devices, and judges the results."""

from __future__ import annotations

from collections.abc import Callable

from aisexec.services.fencing.engine import FenceMonitor
from aisexec.services.fencing.fencer import Fencing
from aisexec.services.ledger.charter import Use
from aisexec.services.ledger.decision import Decision
from aisexec.services.ledger.facts import Facts
from aisexec_ipc.structure import NamedTuple


class FailedTests(NamedTuple):
    """The failed tests of one member's fence devices."""

    problems: str
    """A description of the failures, with the node on which each test ran."""
    is_fatal: bool
    """True if no fence level works from the node that would have to fence the member."""


class DeviceTests:
    """Says whether fencing a node would work. `FenceMonitor` runs the tests."""

    def __init__(
        self, monitor: FenceMonitor, facts: Facts, fencing: Fencing, name_of: Callable[[int], str]
    ) -> None:
        self._context = monitor.context
        self._monitor = monitor
        self._facts = facts
        self._fencing = fencing
        self._name_of = name_of

    def assign(self, decision: Decision, *, is_fence_due: bool) -> None:
        """Tell the monitor whose devices this node tests. It tests none while a fence is due."""
        here = self._context.nodeid
        fencer = self._facts.ring.fencer(without=frozenset())
        # A term that does not continue this one has to fence the absent nodes again, so they are tested, too.
        listed = decision.absences.keys() & self._context.options.addresses.keys()
        absent = frozenset(filter(self._fencing.config.can_fence, listed))
        nodes = (self._facts.ring.members | absent) - {here}
        names = {nodeid: self._name_of(nodeid) for nodeid in nodes if not is_fence_due}
        # The fencer tests the devices of all other nodes. The member that would fence it tests its devices.
        assigned = set(names) if here == fencer else set()
        if fencer is not None and here == self._facts.ring.fencer(without={fencer}):
            assigned = {fencer}
        self._monitor.follow(names, assigned, has_term=decision.term is not None)

    def is_tested(self, nodeid: int) -> bool:
        """Return True if the given node's fence devices were tested by the member that would fence it."""
        fencer = self._facts.ring.fencer(without={nodeid})
        return fencer is not None and self._monitor.has_tested(fencer, nodeid)

    def failures(self, nodeid: int) -> FailedTests | None:
        """Return the failed tests of a node's devices, or None if there are none."""
        found = list(self._monitor.failures(nodeid))
        if not found:
            return None
        fencer = self._facts.ring.fencer(without={nodeid})
        charters = self._facts.memory.charters
        failed = {test.device for tester, test in found if tester == fencer}
        must_power_off = charters.is_proof_only or Use.SERVICES in charters.proof_for(nodeid)
        has_level = self._fencing.config.can_fence_without(nodeid, failed, must_power_off=must_power_off)
        problems = "; ".join(f"on {self._name_of(tester)}, {test.problem}" for tester, test in found)
        return FailedTests(problems, is_fatal=bool(failed) and not has_level)

    def is_failing(self, nodeid: int) -> bool:
        """Return True if a test or an attempt has shown that fencing a node does not work."""
        tests = self.failures(nodeid)
        return (tests is not None and tests.is_fatal) or self._fencing.has_failed(nodeid)
