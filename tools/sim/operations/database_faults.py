"""The faults that the verb `database` injects into a node's MariaDB or Redis."""

from __future__ import annotations

from collections.abc import Callable
from math import inf
from typing import Final

from aisexec_tools.sim.cluster.database import Database, Link
from aisexec_tools.sim.cluster.mariadb_server import MariaDb
from aisexec_tools.sim.guard.machine import service_of

SETTINGS: Final[dict[str, tuple[str, object, object]]] = {
    "refused": ("link", Link.REFUSED, Link.UP),
    "silent": ("link", Link.SILENT, Link.UP),
    "thin": ("receive_rate", 2.0, inf),
    "slow-query": ("query_time", 3.0, 0.0),
    "hung-query": ("query_time", inf, 0.0),
    "failed-query": ("query_error", "Too many connections", ""),
    "backlog": ("apply_rate", 2.0, inf),
    "locked": ("apply_rate", 0.0, inf),
}
"""For each fault that sets an attribute of the server: its name, the bad value and the usual one."""


def inject(server: Database, fault: str) -> Callable[[], None]:
    """Begin a fault, and return the action that ends it. One that cannot occur now is left out."""
    if fault in SETTINGS and hasattr(server, SETTINGS[fault][0]):
        name, bad, usual = SETTINGS[fault]
        setattr(server, name, bad)
        return lambda: setattr(server, name, usual)
    if fault == "kill":
        server.node.guard.software.kill(service_of(server.component))
    elif isinstance(server, MariaDb) and server.runs:
        return _inject_into_mariadb(server, fault)
    return lambda: None


def _inject_into_mariadb(server: MariaDb, fault: str) -> Callable[[], None]:
    def start_threads() -> None:
        """Repair the replica as an operator would."""
        if server.runs and not server.is_writable and server.source and not server.sql_runs:
            server.start_threads(with_io=fault == "respawn")

    if fault == "stopped" and server.is_replica:
        server.stop_sql_thread("Lock wait timeout exceeded")
    elif fault == "respawn":
        server.respawn()
    elif fault == "domain" and server.is_writable:
        server.write(domain=1)
    elif fault == "diverge" and server.is_replica:
        server.write_as_root()
    elif fault == "torn" and server.is_writable and not server.has_pending_commit:
        server.write_without_commit()
        server.node.guard.software.kill(service_of(server.component))
    return start_threads if fault in ("stopped", "respawn") else lambda: None
