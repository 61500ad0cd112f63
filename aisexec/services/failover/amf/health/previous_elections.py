"""Describes the election of the `mariadb` agent, which applies while a member runs release 1.13.0."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from aisexec.config.types.cluster import Unit
from aisexec.services.failover.amf.table.previous_elections import published_gtid
from aisexec.services.failover.amf.table.state import Table

GTID_SHOWN_MAX: Final = 40
"""The most characters of a GTID in the status. A server with many replication domains has a long list."""


def why_no_election(table: Table, usable: Sequence[Unit], scored: Sequence[Unit]) -> str:
    """Return why an agent that compares GTIDs would not elect a current replica even if all replicas ran."""
    if scored:
        return "The agent does not elect again while a replica has a score."
    if not any(published_gtid(table, unit) for unit in usable):
        return "The agent has published no GTID, as on new servers without a transaction."
    return ""


def shown_gtid(table: Table, unit: Unit) -> str:
    """Return the words for the GTID that a replica has published, or "" if it has none or a long one."""
    gtid = published_gtid(table, unit)
    return f"GTID {gtid}" if gtid and len(gtid) <= GTID_SHOWN_MAX else ""
