"""What `aisctl status --wait` waits for."""

from __future__ import annotations

import time
from typing import Final

import libais
from aisexec_tools.common.amf.admin_commands import CONNECT_TIMEOUT, POLLED_ROWS_PER_SECOND
from aisexec_tools.common.amf.deadline import SlowStops
from aisexec_tools.common.health import (
    ClusterHealth,
    Health,
    HealthUnavailable,
    NoticeKind,
    abbreviate,
    read_health,
)
from libais.errors import AccessError, LibraryError, TimedOutError, TryAgainError, VersionError

POLL_INTERVAL: Final = 0.25
"""The least number of seconds between two readings."""


def outstanding(health: ClusterHealth) -> list[str]:
    """Return what the cluster is still waiting for, as phrases that follow "waiting for"."""
    absent = [node.name for node in health.nodes if not node.is_member]
    behind = [notice.node for notice in health.notices if notice.kind is NoticeKind.CATCHING_UP]
    changing = {service.name for service in health.services if service.in_transition}
    goals = (absent, "join"), (behind, "catch up"), (sorted(changing), "finish changing")
    phrases = [f"{abbreviate(names)} to {goal}" for names, goal in goals if names]
    phrases += health.pending
    if not health.quorate:
        phrases.append("quorum")
    elif health.durable.state is Health.FAILED:
        phrases.append("durable state")
    return phrases


def wait_until_settled(timeout: float) -> tuple[ClusterHealth, list[str]]:
    """Return the last health, and what is outstanding after `timeout` seconds, if anything.

    A daemon that is down or busy is waited for, and its error is raised only at the timeout.
    """
    deadline = time.monotonic() + timeout
    was_settled = False
    slow_stops = SlowStops()
    while True:
        is_last = time.monotonic() >= deadline
        rows = 0
        try:
            # A daemon that hangs must not outlast the timeout, but the last reading needs some time, too.
            with libais.timeout(max(deadline - time.monotonic(), CONNECT_TIMEOUT)):
                health = read_health()
        except TimedOutError:
            raise HealthUnavailable("the daemon does not answer. See `systemctl status corosync`") from None
        except (HealthUnavailable, LibraryError, TryAgainError) as error:
            if is_last or isinstance(error.__context__, AccessError | VersionError):
                raise
            was_settled = False
        else:
            phrases = outstanding(health)
            rows = len(health.services) * len(health.nodes)
            # Two readings must agree, because a node reports that it is catching up only after it has joined.
            if is_last or (was_settled and not phrases):
                return health, phrases
            was_settled = not phrases
            slow_stops.print_new(health.services)
        time.sleep(max(POLL_INTERVAL, rows / POLLED_ROWS_PER_SECOND))
