"""Decide whether Patroni would promote this node, by the rules of `Ha.is_healthiest_node` in its source."""

import json
import time
from typing import Any

from aisexec_tools.postgresql import standby
from aisexec_tools.postgresql.api import GATEWAY_ADVICE, RETRY_INTERVAL, RETRY_TIME, get

PSQL_TIMEOUT = 5.0
DEFAULT_LAG_MAX = 1 << 20
DEFAULT_LOOP_WAIT = 10
LOOP_DURATION_MAX = 5
"""The seconds beyond `loop_wait` after which a Patroni that has not read its store has lost it."""

SECOND_PRIMARY = "PostgreSQL is a primary here, but this node is not Patroni's leader"


def candidate(directory: str, url: str) -> str:
    """Return why this node could not take over, or "". The leader passes."""
    # The primary's WAL position is read before the standby's, so that the time between them is no lag.
    server = standby.examine(directory, PSQL_TIMEOUT)
    try:
        status, body = get(url, "/primary")
    except OSError:
        if server.is_primary:
            return SECOND_PRIMARY
        raise
    if server.is_primary:
        return "" if status == 200 else SECOND_PRIMARY
    try:
        return _standby_problem(url, body, server)
    except (ValueError, TypeError, LookupError, AttributeError):
        raise OSError("the response is not Patroni's") from None


def _standby_problem(url: str, body: bytes, server: standby.Server) -> str:
    member = json.loads(body)
    # A Patroni that knows no leader may ask its store for /config, which would block one of its few workers.
    has_leader = not member.get("cluster_unlocked")
    config = json.loads(get(url, "/config")[1]) if has_leader else {}
    if _has_lost_store(url, member, _integer(config.get("loop_wait"), DEFAULT_LOOP_WAIT)):
        return f"Patroni does not reach its store; {GATEWAY_ADVICE}"
    if member.get("pause"):
        return "Patroni is paused; run patronictl resume"
    if _forbids_failover(member.get("tags", {})):
        return "Patroni's tags forbid a failover to this node"
    if member.get("watchdog_failed"):
        return "Patroni requires a watchdog, and cannot use it"
    if server.problem and not server.is_primary_full:  # Patroni keeps its own connection to a full primary
        return server.problem
    if not has_leader:
        return "Patroni has no leader"
    if member["state"] != "running":
        return f"Patroni reports PostgreSQL's state as {member['state']}"
    if not (member.get("sync_standby") or member.get("quorum_standby")):
        return "Patroni has not recorded this standby as synchronous"
    position = max(member["xlog"][name] or 0 for name in ("received_location", "replayed_location"))
    if server.primary_position - position > _integer(config.get("maximum_lag_on_failover"), DEFAULT_LAG_MAX):
        return "the standby's lag exceeds Patroni's maximum_lag_on_failover"
    if str(config.get("check_timeline")).lower() in ("on", "true", "yes", "1"):
        history = json.loads(get(url, "/history")[1])
        last_ended = int(history[-1][0]) if history else 0
        if (member.get("timeline") or 0) <= last_ended:
            return "the standby is not on the latest timeline, which Patroni's check_timeline requires"
    return ""


def _has_lost_store(url: str, member: dict[str, Any], loop_wait: int) -> bool:
    """Return True if Patroni has not read its store for too long, also after its next loop.

    A step of the wall clock looks like such a silence until that loop.
    """
    last_seen = member.get("dcs_last_seen")
    if last_seen is None or time.time() - last_seen <= loop_wait + LOOP_DURATION_MAX:
        return False
    deadline = time.monotonic() + RETRY_TIME
    while time.monotonic() < deadline:
        time.sleep(RETRY_INTERVAL)
        if json.loads(get(url, "/primary")[1]).get("dcs_last_seen") != last_seen:
            return False
    return True


def _forbids_failover(tags: dict[str, object]) -> bool:
    if tags.get("nofailover") is not None:
        return bool(tags["nofailover"])
    return _integer(tags.get("failover_priority"), 1) <= 0


def _integer(value: object, default: int) -> int:
    """Read a setting. Like Patroni, take the default for a value with a unit, such as 1GB."""
    try:
        return round(float(str(value)))
    except (ValueError, OverflowError):
        return default
