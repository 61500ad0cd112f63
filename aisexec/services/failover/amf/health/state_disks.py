"""The health of the members' state directories.

Each node makes a test write every 10 s, so even an idle node reports a full disk within about 11 s, and a
hanging one within about 21 s.

A bad disk can block a promotion for two reasons. A node must store its promotion before its replica accepts
writes, and a primary's node must store that a returned replica is current again.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from aisexec.services.disk.faults import Fault
from aisexec_ipc.status.health import Problem


def disk_problems(faults: Mapping[int, Fault], names: Mapping[int, str]) -> Iterator[Problem]:
    """Yield a problem for each member that cannot write to its state directory."""
    for nodeid in sorted(faults.keys() & names.keys()):
        fault = faults[nodeid]
        name = names[nodeid]
        reason = f"{name} cannot write to {fault.text}."
        yield Problem(f"{name}: disk {fault.kind.name.lower()}", reason, advice=fault.advice(name))
