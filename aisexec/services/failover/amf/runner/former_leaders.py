"""Keeps a leader's passed `takeover_check` from counting once the node has stopped leading.

Such a node counts as a target only once its check has passed again. <!-- promise: amf-former-leader -->
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from aisexec.config.types.cluster import Group, NodeCheck
from aisexec.services.failover.amf.runner.node_probes import Probe


class FormerLeaders:
    """The services that this node has led, and whose takeover check has not passed since.

    The probe's verdict stays, because the same check may rank the node for another service, whose
    reports must not wait. Services are identified by their names, which outlast a reload.
    """

    def __init__(self) -> None:
        self._leading: set[str] = set()
        self._unproven: set[str] = set()

    def __contains__(self, group: Group) -> bool:
        return group.name in self._unproven

    def load(self, groups: Iterable[Group]) -> None:
        """Forget the services to which the rule no longer applies after a reload."""
        names = {group.name for group in groups if _has_both_checks(group)}
        self._leading &= names
        self._unproven &= names

    def on_result(self, group: Group, check: NodeCheck, probes: Mapping[NodeCheck, Probe]) -> None:
        """Note a result of one of a service's checks."""
        if not _has_both_checks(group):
            return
        assert group.takeover_check is not None
        probe = probes[check]
        if check == group.takeover_check and probe.has_just_passed:
            self._unproven.discard(group.name)
        if check != group.leader_check or probe.problem is None:
            return
        if not probe.problem:
            self._leading.add(group.name)
        elif group.name in self._leading:
            self._leading.remove(group.name)
            self._unproven.add(group.name)
            probes[group.takeover_check].start_afresh()


def _has_both_checks(group: Group) -> bool:
    """A takeover check without a command watches a link, whose state does not depend on the role."""
    return bool(group.leader_check and group.takeover_check and group.takeover_check.argv)
