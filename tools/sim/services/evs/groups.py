"""Reconstructs the group memberships of EVS clients, for use by the EVS checkers."""

from __future__ import annotations

from collections.abc import Iterator

from aisexec_tools.sim.checkers.calls import ClientHistory
from aisexec_tools.sim.cluster.history import Called


def groups_of(program: ClientHistory) -> Iterator[tuple[Called, frozenset[str]]]:
    """Yield each call of a client with its groups after that call, or with the groups that it addresses."""
    groups: frozenset[str] = frozenset()
    for call in program.calls.values():
        match call.request:
            case "evs.join" if call.done:
                groups |= set(call.about)
            case "evs.leave" if call.done:
                groups -= set(call.about)
            case "evs.tell":
                yield call.called, frozenset(call.about[2:])
                continue
        yield call.called, groups
