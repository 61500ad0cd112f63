"""Judges the certificates of the etcd gateway on this node."""

from __future__ import annotations

from collections.abc import Iterator

from aisexec.services.base.service import Context
from aisexec.services.disk.faults import printable
from aisexec.services.notices.latches import Finding, Reading
from aisexec_ipc.status.health import NoticeKind


def certificate_readings(context: Context) -> Iterator[Reading]:
    """Yield the readings of the expired certificates and of those that expire soon. Each names the first."""
    certificate, client_ca = map(context.map.text, ("kv.tls_certificate", "kv.tls_client_ca"))
    expiries = context.machine.expiries(certificate, client_ca) if certificate else ()
    if expiries is None:
        return
    now = context.wall_time / 1e9
    due = [expiry for expiry in expiries if expiry.is_due(now)]
    for kind in (NoticeKind.CERTIFICATE_EXPIRED, NoticeKind.CERTIFICATE_EXPIRING):
        found = [expiry for expiry in due if (expiry.time < now) is (kind is NoticeKind.CERTIFICATE_EXPIRED)]
        finding = Finding(kind)
        if found:
            more = f" (`aisctl config check` names {len(found) - 1} more)" * (len(found) > 1)
            finding = Finding(kind, printable(found[0].path), found[0].when(now) + more)
        yield Reading(finding, bool(found), not found)
