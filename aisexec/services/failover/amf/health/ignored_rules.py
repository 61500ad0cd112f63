"""The warning about placement rules that have no effect without a quorum provider."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

from aisexec.config.types.cluster import Group, Kind
from aisexec.services.failover.amf.table.state import Table
from aisexec_ipc.status.health import abbreviate


def ignored_rules(table: Table, groups: Iterable[Group]) -> Iterator[str]:
    """Yield one warning if any of these groups has rules that `Table.heeds_checks` switches off."""
    names = [one.label for one in groups if not table.heeds_checks(one.number) and _has_rules(table, one)]
    if not names:
        return
    yield (
        f"Node checks, links, failback and prefer_apart are ignored for {abbreviate(names)},"
        " because they could cause the promotion of a stale replica."
        " Configure a quorum provider on all nodes."
    )


def _has_rules(table: Table, group: Group) -> bool:
    steps = (step for number in group.units for step in table.cluster.units[number].components)
    has_checks = bool(group.node_checks or group.takeover_check)
    has_preferences = group.failback is not None or bool(set(group.avoided) - set(group.apart))
    return has_checks or has_preferences or any(step.kind is Kind.ADDRESS for step in steps)
