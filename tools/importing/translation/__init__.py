"""Translate a tree with the tags and attributes of Pacemaker's CIB to amf.conf and corosync.conf.

Each module claims the input that it converts. A service is commented out if anything that concerns it is
refused or unclaimed, and so is every service that depends on it; see `draft.Block.inputs`.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from aisexec_tools.importing.accounting import Element, Finding, Outcome, Result, account
from aisexec_tools.importing.translation.alerts import add_alerts
from aisexec_tools.importing.translation.cluster import Cluster
from aisexec_tools.importing.translation.constraints import Constraints
from aisexec_tools.importing.translation.draft import comment
from aisexec_tools.importing.translation.fencing import Fencing
from aisexec_tools.importing.translation.locations import Locations
from aisexec_tools.importing.translation.relations import Relations
from aisexec_tools.importing.translation.resources import Resources

REMARKS_MAX: Final = 200
"""The most findings that the comment at the top of amf.conf lists."""

DEFAULTS: Final = (
    "Equal scores: Pacemaker spreads resources over equally good nodes. aisexec takes the first usable"
    " node of"
    " 'nodes', and 'failback' returns a service to it.",
    "resource-stickiness: a service without 'failback' stays where it is. Pacemaker's default of 0 also moves"
    " resources to balance the nodes.",
    "Location scores: with three or more nodes, a service without 'failback' fails over to its current"
    " standby, even if a node with a higher score has returned.",
    "migration-threshold: Pacemaker's default restarts a failed resource in place for ever. aisexec moves a"
    " service at its fourth failure on a node, and a failed primary at once.",
    "failure-timeout: Pacemaker's default keeps a failure count until a cleanup. aisexec resets it after 10"
    " minutes without a failure.",
    "start-failure-is-fatal: Pacemaker bans a node after one failed start, until a cleanup."
    " aisexec retries the start, and tries the node again after 5 s to 10 minutes.",
    "Timeouts: an operation without one has 20 s in Pacemaker. Here it has the time from the agent's"
    " metadata,"
    " or else 30 s, and 5 minutes for mounting.",
    "Monitors: Pacemaker checks only resources that have a monitor operation. aisexec checks every step, and"
    " the link of every address.",
    "Busy mounts: the Filesystem agent kills the users of a disk at once. A 'mount' step waits for them until"
    " its stop timeout, and then kills them.",
    "no-quorum-policy: a partition without quorum stops its services when its lease expires, and not at"
    " once.",
    "Without fencing, a failover waits for the lost node's lease and then for the stop timeouts of its"
    " agents, and two nodes need a quorum device for it. 'aisexec --explain' shows the times.",
)
"""How aisexec differs from Pacemaker's defaults."""


def translate_cib(root: Element, file: str) -> Result:
    """Translate a CIB or one of its sections. Raise UnreadableError if it exceeds a limit."""
    cluster = Cluster(root)
    resources = Resources(cluster)
    constraints = Constraints(cluster, resources)
    relations = Relations(cluster, constraints)
    Locations(cluster, resources, constraints, relations)
    relations.require_checks_everywhere()
    relations.mark_optional()
    relations.count_copies()
    fencing = Fencing(cluster, resources.all)
    add_alerts(cluster)
    body = cluster.draft.finish()
    fencing.report_manual_failovers(body)
    findings = sorted(account(root), key=lambda one: one.line)
    header = _header(file, findings, fencing.text(hides_secrets=True))
    return Result(
        "".join(f"{line}\n" for line in header) + body,
        fencing.text(),
        tuple(findings),
        tuple(block.name for block in cluster.draft.blocks if block.word == "service" and block.left_out),
        DEFAULTS,
        {primitive.name: block.name for one in resources.all for primitive, block in one.services.items()},
        tuple(cluster.nodes),
        fencing.assumed,
    )


def _header(file: str, findings: Sequence[Finding], corosync: str) -> Iterator[str]:
    yield from comment(f"Generated from {file} by 'aisctl config import'.")
    yield "# Check it before use: aisctl config check FILE"
    yield "# If an agent or alert below has a password, make this file readable only by root."
    remarks = [one for one in findings if one.outcome >= Outcome.DIFFERENT]
    if remarks:
        yield from ("#", "# Not converted, or with a different meaning in aisexec:")
    for one in remarks[:REMARKS_MAX]:
        yield from comment(f"- line {one.line}: {one.outcome.label}: {one.what}: {one.reason}", "  ")
    if len(remarks) > REMARKS_MAX:
        yield f"# - {len(remarks) - REMARKS_MAX} more, which the command's report lists"
    yield from ("#", "# Differences from Pacemaker's defaults:")
    for note in DEFAULTS:
        yield from comment(f"- {note}", "  ")
    if corosync and not corosync.startswith("#"):
        yield from (
            "#",
            "# Merge this into corosync.conf before the services start. Passwords are shown as '...'.",
        )
        yield from (f"#     {line}" for line in corosync.splitlines())
