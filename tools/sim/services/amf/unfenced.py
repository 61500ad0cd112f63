"""Checks that a node unfences itself before it runs services, and never while its fencer is out of reach."""

from __future__ import annotations

from aisexec_tools.sim.cluster.history import Ended, History, Notified, Regular, Violation

PROPERTY = "failover unfences"


def check(history: History) -> None:
    """Check each start of a service and each unfencing against the nodes' access to the shared disk."""
    has_ledger = history.votes is None or history.votes.provider
    if history.corrupted or not has_ledger or "disk" not in _levels(history):
        return
    is_two_node = history.votes is not None and history.votes.two_node
    members: dict[int, tuple[int, ...]] = {}
    unfenced: set[int] = set()
    """The nodes that have unfenced themselves since they booted, and have not met their fencer since."""
    fences: dict[int, Notified] = {}
    """The fence that is in force against each node, for as long as the fencer's daemon lives."""
    for record in history.records:
        if isinstance(record, Regular):
            here = record.incarnation[0]
            members[here] = record.members
            if here in fences and fences[here].incarnation[0] in record.members:
                unfenced.discard(here)
        elif isinstance(record, Ended):
            fences = {node: one for node, one in fences.items() if one.incarnation != record.incarnation}
        elif isinstance(record, Notified):
            here = record.incarnation[0]
            if record.event == "off":
                unfenced.discard(here)
            elif record.event == "disk off":
                fences[int(record.content[0])] = record
            elif record.event == "disk on":
                fence = fences.pop(here, None)
                if is_two_node and fence is not None and fence.incarnation[0] not in members[here]:
                    raise Violation(PROPERTY, f"node {here} undid its fence while cut off", (fence, record))
                unfenced.add(here)
            elif record.event == "runs" and here not in unfenced:
                text = f"{record.content[0]} started on node {here}, which has not unfenced itself"
                raise Violation(PROPERTY, text, (record,))


def _levels(history: History) -> str:
    levels = history.keys.get("amf.fence_levels")
    return "" if levels is None else levels.text
