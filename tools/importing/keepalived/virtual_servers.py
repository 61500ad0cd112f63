"""Report the health checks of a virtual_server that may have made an address fail over.

Many setups balance no load: they check one local real_server, and its `notify_down` stops keepalived.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Sequence
from typing import Final

from aisexec_tools.importing.keepalived.instances import Service
from aisexec_tools.importing.keepalived.statements import Statement

CHECKERS: Final = (
    "HTTP_GET", "SSL_GET", "TCP_CHECK", "SMTP_CHECK", "DNS_CHECK", "MISC_CHECK", "BFD_CHECK", "PING_CHECK",
    "UDP_CHECK", "FILE_CHECK",
)  # fmt: skip


def report_lost_checks(root: Statement, services: Sequence[Service]) -> None:
    """Say which service lacks each check whose failure runs a command."""
    holders = {
        _canonical(entry.tag): service.block.name
        for service in services
        for instance in service.instances
        for addresses in instance.statements("virtual_ipaddress", "virtual_ipaddress_excluded")
        for entry in addresses.statements()
    }
    for server in root.statements("virtual_server"):
        name = holders.get(_canonical(server.value))
        subject = f"service {name}" if name else "the service"
        of_server = server.statements("quorum_down")
        for real in server.statements("real_server"):
            if commands := real.statements("notify_down") or of_server:
                for check in real.statements(*CHECKERS):
                    check.refuse(
                        f"{subject} now lacks this health check, whose failure ran {commands[0].tag};"
                        " if that made the address fail over, write a node_check"
                    )


def _canonical(address: str) -> str:
    try:
        return str(ipaddress.ip_interface(address).ip)
    except ValueError:
        return address
