"""Find the services in keepalived.conf, and decide which of them are safe to run."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from aisexec_tools.importing.accounting import Finding, Outcome, Result, account
from aisexec_tools.importing.keepalived import keywords
from aisexec_tools.importing.keepalived.instances import Converter, Service
from aisexec_tools.importing.keepalived.statements import Statement, parse
from aisexec_tools.importing.keepalived.trackers import DEFINITIONS
from aisexec_tools.importing.keepalived.virtual_servers import report_lost_checks
from aisexec_tools.importing.keepalived.writing import body, with_report
from aisexec_tools.importing.reading import UnreadableError
from aisexec_tools.importing.translation.draft import Draft

INSTANCES_MAX: Final = 1000
"""The most VRRP instances in a configuration."""

TWO_NODES: Final = (
    "Two nodes fail over with a fence device or a third vote."
    " With 'aisctl init --takeover alpha=ADDRESS beta=ADDRESS' they need neither, at keepalived's risk:"
    " after a network failure, both hold the addresses (split brain).",
    "After both nodes were down, the first one to start waits for the other, even with --takeover. To let it"
    " start alone, check that the other is off, and run 'aisctl node confirm-off NODE'.",
)

NOTES: Final = (
    *TWO_NODES,
    "A service moves after the lease, and not after three missed advertisements.",
    "A tracked script must fail by its exit status, because stopping keepalived moves nothing. The import"
    " looks for that only in scripts that it can read on this machine.",
)

_MAY_VARY: Final = ("state", "priority")
"""The converted keywords that may differ between the nodes."""


def import_keepalived(text: str, file: str) -> Result:
    """Convert a file and those that it includes. Raise UnreadableError if they are invalid."""
    root = parse(text, file)
    keywords.apply(keywords.TOP, root)
    converter = Converter(root)
    draft = Draft(nodes=())
    services = _services(root, draft)
    for service in services:
        converter.fill(service)
    converter.trackers.account_for_unused()
    report_lost_checks(root, services)
    for one in (one for one in root.subtree() if one.condition):
        if one.tag not in _MAY_VARY and one.outcome in (Outcome.CONVERTED, Outcome.DIFFERENT):
            one.refuse(f"it depends on the node ({one.condition}), but amf.conf is the same on all nodes")
    _comment_out_unsafe(root, services)
    blocks = body(draft, services)
    findings = account(root)
    if not services:
        findings.append(Finding(file, 0, "", Outcome.NOT_CONVERTED, "there is no vrrp_instance"))
    return Result(
        amf=with_report(blocks, file, findings, NOTES),
        corosync="",
        findings=tuple(findings),
        left_out=tuple(service.block.name for service in services if service.block.left_out),
        notes=NOTES,
        services={one.value: service.block.name for service in services for one in service.instances},
    )


def _services(root: Statement, draft: Draft) -> list[Service]:
    """Return an empty service for each sync group and for each instance outside one, in the file's order."""
    instances = [one.accept(1) for one in root.statements("vrrp_instance")]
    if len(instances) > INSTANCES_MAX:
        raise UnreadableError(0, f"there are more than {INSTANCES_MAX:,} instances", "import them in parts")
    by_name: dict[str, Statement] = {}
    for instance in instances:
        if not instance.value:
            instance.refuse("it has no name")
        elif (first := by_name.setdefault(instance.value, instance)) is not instance:
            for one in (first, instance):
                one.refuse("two instances have this name")
    groups: dict[Statement, Statement] = {}
    for group in root.statements("vrrp_sync_group"):
        _add_members(group.accept(1), by_name, groups)
    services: dict[Statement, Service] = {}
    for instance in instances:
        owner = groups.get(instance, instance)
        if owner not in services:
            services[owner] = Service(draft.add("service", owner.value, owner), groups.get(instance))
        services[owner].instances.append(instance)
    return list(services.values())


def _add_members(group: Statement, by_name: dict[str, Statement], groups: dict[Statement, Statement]) -> None:
    before = len(groups)
    for entry in group.entries("group"):
        entry.convert()
        for name in (entry.tag, *entry.arguments):
            if name not in by_name:
                entry.refuse(f"there is no instance {name[:80]!r}")
            elif groups.setdefault(by_name[name], group) is not group:
                entry.refuse(f"{name} is already in another sync group")
    for other in group.statements("group")[1:]:
        other.refuse("keepalived reads only the first list of members")
    if len(groups) == before:
        for one in group.subtree():
            one.refuse("the sync group has no members")


def _comment_out_unsafe(root: Statement, services: list[Service]) -> None:
    """Comment out each service that depends on a statement that was not converted.

    A statement outside the instances, groups and trackers could concern any service.
    """
    owned = {owner for service in services for owner in service.owners}
    shared = _first_loss(one for one in root.statements() if one not in owned and one.tag not in DEFINITIONS)
    losses = {one: _first_loss([one]) for one in root.statements(*DEFINITIONS)}
    for service in services:
        tracked = (losses[check.definition] for check in service.checks if check.definition)
        if loss := _first_loss(service.owners) or next(filter(None, tracked), shared):
            finding = loss.finding()
            service.block.left_out = f"{finding.file}:{finding.line}: {finding.what}: {finding.reason}"


def _first_loss(blocks: Iterable[Statement]) -> Statement | None:
    statements = (one for block in blocks for one in block.subtree())
    return next(
        (one for one in statements if one.outcome is Outcome.NOT_CONVERTED and not one.is_dispensable), None
    )
