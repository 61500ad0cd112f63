"""Read the cluster's health from the local daemon. Commands, the status page and the metrics all use this."""

from __future__ import annotations

from aisexec_ipc.deadline import Deadline, Expired
from aisexec_ipc.status.health import ClusterHealth as ClusterHealth
from aisexec_ipc.status.health import DurableHealth as DurableHealth
from aisexec_ipc.status.health import Health as Health
from aisexec_ipc.status.health import NodeHealth as NodeHealth
from aisexec_ipc.status.health import NodeState as NodeState
from aisexec_ipc.status.health import NoticeKind as NoticeKind
from aisexec_ipc.status.health import Problem as Problem
from aisexec_ipc.status.health import Release as Release
from aisexec_ipc.status.health import ServiceHealth as ServiceHealth
from aisexec_ipc.status.health import abbreviate as abbreviate
from libais import amf_admin
from libais.errors import (
    AccessError,
    CsException,
    LibraryError,
    NoMemoryError,
    NoSpaceError,
    TryAgainError,
    VersionError,
)

BUSY_TIMEOUT = 2.0
"""Seconds to retry while the daemon answers TRY_AGAIN."""

STALL_QUERY_TIMEOUT = 2.0
"""Seconds for which an error message waits for the health. A hung daemon may be the error's cause."""

NOT_BY_HAND = (
    "Services may be running here or on other nodes, so do not start them by hand. See `systemctl status"
    " corosync`"
)


class HealthUnavailable(Exception):
    """The daemon has not reported the cluster's health. The message says why, and what to do."""


def read_health(amf: amf_admin.Handle | None = None, *, services: bool = True) -> ClusterHealth:
    """Return the cluster's health as this node sees it. Raise HealthUnavailable.

    A new connection is made unless `amf` is given. Without `services`, the result lists none.
    """
    try:
        if amf is not None:
            return amf.health(services=services)
        with amf_admin.Handle() as own:
            own.retry_for = BUSY_TIMEOUT  # set only now, because a daemon that is down is not worth a wait
            return own.health(services=services)
    except VersionError as error:
        raise HealthUnavailable(error.advice) from None
    except AccessError:
        raise HealthUnavailable(
            "this user may not read the cluster's status. Run the command as root, or add the user to"
            " `rights.look` in corosync.conf. If it is listed there, restart the daemon after the upgrade"
        ) from None
    except TryAgainError:
        raise HealthUnavailable("the daemon is busy or is still starting; try again") from None
    except CsException as error:
        if is_refusal(error):
            raise HealthUnavailable(f"cannot read the status: {error.what}. {NOT_BY_HAND}") from None
        # The library's text for a missing daemon is advice for programmers.
        detail = "" if isinstance(error, LibraryError) else f" ({error})"
        raise HealthUnavailable(
            f"the aisexec daemon is not running on this node, or does not answer{detail}. {NOT_BY_HAND}"
        ) from None


def _health_for_error() -> ClusterHealth | None:
    try:
        with Deadline(STALL_QUERY_TIMEOUT):
            return read_health(services=False)
    except (HealthUnavailable, Expired):
        return None


def with_stall(message: str) -> str:
    """Return a command's error message, with the reason and the next step if delivery is stalled."""
    health = _health_for_error()
    stall = None if health is None else health.stall
    if stall is None or stall.reason in message:
        return message
    return f"{message}\n{stall.reason}\nNext step: {stall.next_step}"


def with_durable_fault(message: str) -> str:
    """Return the message for a refused or unconfirmed change, with the reason if durable state has failed."""
    health = _health_for_error()
    if health is None or health.stall is not None or health.durable.state is not Health.FAILED:
        return message
    return f"{message}\n{health.durable.reason}\nNext step: {health.durable.next_step}"


def is_refusal(error: CsException) -> bool:
    """Return True if a limit has prevented the connection, so that the daemon may well be running."""
    # As in C, a lack of descriptors has the code of a missing daemon. Only its empty advice tells them apart.
    lacks_descriptors = isinstance(error, LibraryError) and not error.advice
    return lacks_descriptors or isinstance(error, NoSpaceError | NoMemoryError)


def takeover_delay(row: amf_admin.Row) -> str:
    """Return how long the takeover in a row of `what_if` takes at most, or "" if no node takes over."""
    if not row.nodeid:
        return ""
    seconds = f"{row.after / 1000:.1f} s"
    fencing = " + fencing" if row.presence == Release.FENCE else ""
    return seconds + fencing + (" + election" if row.role == amf_admin.HaState.STANDBY else "")
