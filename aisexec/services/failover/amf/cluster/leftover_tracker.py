"""Works out from the members' reports what a step has to wait for before it starts.

An edit of amf.conf can move a resource, such as a disk, from one service to another. The old step may still
run on some node as a leftover, so the new step must not start yet. runner/leftovers.py matches steps with
leftovers, and this file keeps its input, the `Outlook`, up to date. leftover_reports.py sends the reports.

A *new* step may have taken over a resource in such an edit. It waits until every node has reported or is
released, and then for the leftovers that resemble it. A step is *old* on a node if it has finished that wait
and has been in every amf.conf that the node has loaded since. A restarted daemon may have missed edits, so
it counts every step as new until the members tell it which are old.

A leftover's kind is unknown after an upgrade, or after the restart of a daemon that cannot write to /run.
Every new step then waits for that leftover.
"""

from __future__ import annotations

from collections.abc import KeysView
from functools import partial

from aisexec.config.types.cluster import Cluster, Component
from aisexec.config.types.resources import ResourceKey, ResourceKind
from aisexec.services.failover.amf.cluster.resource_note import ResourceNote
from aisexec.services.failover.amf.cluster.status import NodeStatus
from aisexec.services.failover.amf.cluster.takeover import Takeover
from aisexec.services.failover.amf.limits import ABSENT_MOUNT_TIME
from aisexec.services.failover.amf.messages import (
    Leftover,
    LeftoverReport,
    ReloadApplied,
    StrayReport,
    Wait,
    WaitReport,
)
from aisexec.services.failover.amf.names import service_of, short_name
from aisexec.services.failover.amf.runner.leftovers import LeftoverIndex, Use
from aisexec.services.failover.amf.runner.local_units import LocalUnits
from aisexec.services.ledger import charter
from aisexec_ipc.structure import NamedTuple


class _Step(NamedTuple):
    """The values that are derived from one step's definition."""

    component: Component
    use: Use
    checksum: int
    short_name: str

    @classmethod
    def of(cls, component: Component) -> _Step:
        use = Use.of(component)
        return cls(component, use, use.checksum, short_name(component.name))


class ConfiguredUses:
    """An index of the resources that the services of one amf.conf use.

    A `Use` is a service's name with the key of a resource, such as a disk.
    """

    def __init__(self, cluster: Cluster, previous: ConfiguredUses | None = None) -> None:
        """`previous` is the index before a reload. It saves the hashing of the unchanged steps."""
        self.digest = cluster.digest
        self.group_of: dict[Use, int] = {}
        """The number of the group that each use belongs to."""
        self.of_group: dict[int, dict[Use, None]] = {}
        """The uses of each group, as an ordered set."""
        self.of_node: dict[int, dict[Use, str]] = {}
        """The uses of each node's units, with the names of their steps."""
        self.by_checksum: dict[int, Use] = {}
        self._steps: dict[str, _Step] = {}
        previous_steps = {} if previous is None else previous._steps
        for unit in cluster.units:
            for component in unit.components:
                step = previous_steps.get(component.name)
                if step is None or step.component != component:
                    step = _Step.of(component)
                self._steps[component.name] = step
                self.group_of[step.use] = unit.group
                self.of_group.setdefault(unit.group, {})[step.use] = None
                self.of_node.setdefault(unit.nodeid, {})[step.use] = step.short_name
                self.by_checksum[step.checksum] = step.use

    @property
    def all(self) -> KeysView[Use]:
        """All uses, in the order of amf.conf."""
        return self.group_of.keys()

    def removed_from(self, nodeid: int, previous: ConfiguredUses) -> list[Leftover]:
        """Return a presumed leftover for each step that the reload has taken from a node."""
        kept = self.of_node.get(nodeid, {})
        before = previous.of_node.get(nodeid, {})
        return [Leftover(use.key, use.service, name) for use, name in before.items() if use not in kept]

    def added_since(self, previous: ConfiguredUses) -> set[Use]:
        """Return the uses that the reload has added, and those of each disk that another service has lost.

        The second kind counts as added, because the node that still has the disk may forget the key of
        that leftover in a restart. Only a new step waits for a leftover with an unknown key.
        """
        former_users: dict[ResourceKey, set[str]] = {}
        for nodeid, before in previous.of_node.items():
            for use in before.keys() - self.of_node.get(nodeid, {}).keys():
                if use.key.kind is ResourceKind.DISK:
                    former_users.setdefault(use.key, set()).add(use.service)
        added = self.all - previous.all
        for use in self.all:
            if former_users.get(use.key, set()) - {use.service}:
                added.add(use)
        return added


class LeftoverTracker:
    """Stores the members' reports in `NodeStatus`, and derives the runner's `Outlook` from them."""

    def __init__(self, status: NodeStatus, local: LocalUnits, takeover: Takeover) -> None:
        self._status = status
        self._local = local
        self._inventory = local.inventory
        self._outlook = local.neighbours.outlook
        self._takeover = takeover
        self.uses = ConfiguredUses(status.table.cluster)
        self._outlook.new = set(self.uses.all)
        self.note = ResourceNote(local)
        self.note.replacements.on_definitions(self.uses.all)
        self.old = self.note.old_among(self.uses.all)
        """The uses that are old on this node. None of them can have replaced a local leftover.

        The value is None until the previous daemon's note or the members have said which uses are old.
        """
        self._old_on: dict[int, set[Use] | None] = {}
        """The value of `old` on each member that has sent a `LeftoverReport`."""
        self.reporters: set[int] = set()
        """The members that have sent `LeftoverReport` or `ReloadApplied`, in this ring and for this amf.conf.
        """
        self._own_leftovers = LeftoverIndex({}, frozenset())
        self.held_groups: dict[int, Wait] = {}
        """The groups that `LeftoverReports` has found to wait for local leftovers, since the last refresh."""
        self._mount_timers: dict[int, int] = {}
        """The timer of each node in `Outlook.mounted` that has yet to repeat its report."""
        self._version = 0
        """This number grows with each report and event, so that `update` can skip needless work."""
        self._outlook_inputs: object = None
        """What `update` has last computed the outlook from."""

    @property
    def fingerprint(self) -> object:
        """A value that changes whenever the outlook or one of its inputs may have changed."""
        return self._outlook_inputs, self._version

    @property
    def suspects(self) -> set[int]:
        """The nodes that do not participate and have not been released, so that they may run anything."""
        awaited = self._takeover.ledger.decision.awaited(charter.Use.SERVICES)
        return self._takeover.lost.union(awaited)

    @property
    def _is_settled(self) -> bool:
        """True if the ring may assign work and has a term. Without a term, `suspects` may lack nodes."""
        status = self._status
        ledger = self._takeover.ledger
        has_term = ledger.decision.term is not None or not ledger.has_provider
        return status.synchronised and status.participates and status.table.may_assign and has_term

    # Events.

    def on_reload(self) -> None:
        """Mark the added steps as new, and presume that the removed ones still run."""
        status = self._status
        previous = self.uses
        self.uses = ConfiguredUses(status.table.cluster, previous)
        self.note.replacements.on_definitions(self.uses.all)
        added = self.uses.added_since(previous)
        self._outlook.new = (self._outlook.new & self.uses.all) | added
        if self.old is not None:
            self.old = (self.old & self.uses.all) - added
        # A node's next report replaces these presumed leftovers. A lost node keeps them until it is released.
        for nodeid, known in status.leftovers.items():
            presumed = self.uses.removed_from(nodeid, previous)
            status.leftovers[nodeid] = tuple(dict.fromkeys((*known, *presumed)))
        self._version += 1
        if self.uses.digest != previous.digest:
            self.await_reports()
        self._refresh()

    def await_reports(self) -> None:
        """Discard the reports, because the ring or amf.conf has changed. Known leftovers still count."""
        self.reporters.clear()
        self._old_on.clear()
        self._status.strays.clear()
        self._status.waits.clear()
        self._version += 1

    def on_table_adopted(self) -> None:
        """Forget the nodes' leftovers and count the steps as new, because this node may have missed edits."""
        self._status.leftovers.clear()
        self._outlook.new = set(self.uses.all)
        self.trust_running()

    def trust_running(self) -> None:
        """Stop counting the steps that run here as new, because they have waited before they started."""
        for unit in self._inventory.occupied:
            for record in unit.running.values():
                if not record.is_leftover:
                    self._outlook.new.discard(Use.of(record.component))
        self._version += 1

    def on_report(
        self, sender: int, report: ReloadApplied | LeftoverReport | StrayReport | WaitReport
    ) -> None:
        """Record a member's report, unless it was sent for an earlier ring."""
        status = self._status
        if not isinstance(report, ReloadApplied) and report.ring != status.ring_seq:
            return
        match report:
            case WaitReport():
                # Only the health model reads the waits, so the outlook needs no update.
                status.waits[sender] = dict(report.waits)
                return
            case StrayReport():
                status.strays[sender] = report
            case ReloadApplied():
                self.reporters.add(sender)
                status.leftovers[sender] = ()
            case LeftoverReport():
                self.reporters.add(sender)
                status.leftovers[sender] = report.leftovers
                self._record_new_uses(sender, report)
        self._version += 1

    def _record_new_uses(self, sender: int, report: LeftoverReport) -> None:
        if report.new is None:
            self._old_on[sender] = None
            return
        by_checksum = self.uses.by_checksum
        new = {by_checksum[checksum] for checksum in report.new if checksum in by_checksum}
        self._old_on[sender] = self.uses.all - new
        if report.leftovers:
            # Any use that is new to the sender may have replaced one of its leftovers, in an edit that this
            # node has missed.
            self._outlook.new |= new
            if self.old is not None:
                self.old -= new

    # The outlook.

    def update(self) -> bool:
        """Bring the outlook up to date. Return True if a wait may have ended."""
        inputs = self._version, self.suspects, self._is_settled, self._local.is_known
        if inputs == self._outlook_inputs:
            return False
        self._outlook_inputs = inputs
        self._refresh()
        return True

    def _refresh(self) -> None:
        outlook = self._outlook
        assert outlook.new <= self.uses.all, "only a use of the current amf.conf can be new"
        suspects = self.suspects
        self._forget_released_nodes(suspects)
        self._index_reports(suspects)
        outlook.is_complete = self._is_settled and self._status.table.present <= self._old_on.keys()
        if outlook.is_complete:
            self._learn_old_uses()
        if self._is_settled and not outlook.unreported:
            # Every leftover is known now, so a use that has nothing to wait for is no longer new.
            outlook.new = set(filter(self._has_to_wait, outlook.new))
        # A daemon that has never known which uses are old finds that out once none of them is new.
        if self.old is not None or (self.uses.all and not outlook.new):
            self.old = (self.uses.all - outlook.new).union(self.old or ())
        self._update_note()

    def _has_to_wait(self, use: Use) -> bool:
        return self._outlook.wait_for(use, self.uses.group_of[use], is_exclusive=False) is not None

    def _forget_released_nodes(self, suspects: set[int]) -> None:
        table = self._status.table
        known = self._status.leftovers
        if self._is_settled:
            for nodeid in known.keys() - table.present - suspects:
                del known[nodeid]
        # A mismatched node has another amf.conf, so its last report no longer says what it runs.
        for nodeid in table.mismatched:
            known.pop(nodeid, None)

    def _index_reports(self, suspects: set[int]) -> None:
        status = self._status
        outlook = self._outlook
        outlook.leftovers = LeftoverIndex(status.leftovers, self.uses.all)
        silent_members = status.table.present - self.reporters
        unknown_suspects = suspects - status.leftovers.keys()
        outlook.unreported = sorted(silent_members | unknown_suspects)
        outlook.unchecked = {}
        for nodeid, report in status.strays.items():
            for group in report.unchecked:
                outlook.unchecked[group] = nodeid
        self._index_mounted_disks()
        own = status.leftovers.get(status.nodeid, ())
        self._own_leftovers = LeftoverIndex({status.nodeid: own}, self.uses.all)
        self.held_groups = {}

    def _index_mounted_disks(self) -> None:
        """Update `Outlook.mounted`. A node's entry outlasts a new ring and a restart of its daemon."""
        mounted = self._outlook.mounted
        earlier = dict(mounted)
        dispatcher = self._local.host.dispatcher
        for nodeid in self.reporters | self._status.strays.keys():
            mounted.pop(nodeid, None)
            dispatcher.cancel(self._mount_timers.pop(nodeid, 0))
        for nodeid in sorted(mounted.keys() - self._mount_timers.keys()):
            on_timeout = partial(self._on_mount_timeout, nodeid)
            self._mount_timers[nodeid] = dispatcher.call_later(on_timeout, ABSENT_MOUNT_TIME)
        for nodeid, report in self._status.strays.items():
            services = {copy.service for copy in report.copies if copy.is_disk}
            if nodeid in earlier:  # a new daemon finds some disks only after its first probes
                services |= earlier[nodeid] & self._services_of(report.unchecked)
            if services:
                mounted[nodeid] = services

    def _services_of(self, groups: tuple[int, ...]) -> set[str]:
        units = (unit for unit in self._status.table.cluster.units if unit.group in groups)
        return {service_of(step.name) for unit in units for step in unit.components}

    def _on_mount_timeout(self, nodeid: int, timer: object) -> None:
        del self._mount_timers[nodeid]
        self._outlook.mounted.pop(nodeid, None)  # unmanaged_mounts.py removes a node that is off
        self._version += 1

    def _learn_old_uses(self) -> None:
        """Stop counting a use as new if it is old on every node that may have leftovers."""
        outlook = self._outlook
        answers = {nodeid: uses for nodeid, uses in self._old_on.items() if uses is not None}
        if not answers or not outlook.new:
            return
        unanimous = set.intersection(*answers.values())
        with_leftovers = [nodeid for nodeid, known in self._status.leftovers.items() if known]
        old = set(outlook.new)
        for nodeid in with_leftovers + outlook.unreported:
            # For a node that is absent or does not know, all members that do know have to agree.
            old &= answers.get(nodeid, unanimous)
        for use in old:
            # A use that is new to some member still waits for the first probes of its service.
            if use in unanimous or self.uses.group_of[use] not in outlook.unchecked:
                outlook.new.remove(use)
        may_replace_leftover = outlook.new - old
        self.old = (self.old or set()) - may_replace_leftover

    def _update_note(self) -> None:
        """Store what the next daemon needs to know about the old uses and the local leftovers."""
        replacements = self.note.replacements
        if self._local.is_known and replacements.edits:
            services = {service_of(record.component.name) for record in self._inventory.leftovers}
            replacements.keep_only(services)
        self.note.update(self.old)

    def wait_for_own_leftovers(self, group: int) -> Wait | None:
        """Return the wait of a group's first step that matches a leftover in this node's last report."""
        for use in self.uses.of_group.get(group, ()):
            if wait := self._own_leftovers.wait_for(use, is_new=self._outlook.is_new(use), is_exclusive=True):
                return wait
        return None
