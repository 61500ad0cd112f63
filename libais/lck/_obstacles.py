"""Finds out why the cluster grants no free lock, for the text of an error."""

from __future__ import annotations

from aisexec_ipc import deadline
from aisexec_ipc.waiting import Waiter
from libais import amf_admin
from libais._common.node_probe import node_probe
from libais.errors import CsException
from libais.limits import QUORUM_QUERY_TIMEOUT


def describe_obstacles(waiter: Waiter) -> str:
    """Return what free locks wait for and the next step, or "" if they do not wait or that is unknown.

    All callers share one query, and its answer is reused for a moment.
    """
    return node_probe(waiter).obstacles.get(lambda: _ask(waiter), waiter, QUORUM_QUERY_TIMEOUT)


def _ask(waiter: Waiter) -> str:
    """Ask on a new connection and with a new deadline, because the caller's may have expired."""
    try:
        with (
            deadline.suspended(),
            deadline.Deadline(QUORUM_QUERY_TIMEOUT),
            amf_admin.Handle(waiter=waiter) as amf,
        ):
            health = amf.health(services=False)
    except (deadline.Expired, CsException):
        return ""
    return " ".join(f"{problem.reason} {problem.next_step}" for problem in health.lock_problems)
