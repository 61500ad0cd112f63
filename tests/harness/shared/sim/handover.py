"""What tests/sim/test_handover.py shares with other tests."""

from __future__ import annotations

from aisexec_tools.sim.cluster.history import Answered, Called, History


def answer(history: History, pid: int, request: str) -> Answered:
    """Return the answer to a client's last call of the given kind."""
    calls = [r for r in history.records if isinstance(r, Called) and (r.pid, r.request) == (pid, request)]
    number = calls[-1].call
    return next(
        r for r in history.records if isinstance(r, Answered) and (r.pid, r.call) == (pid, number)
    )
