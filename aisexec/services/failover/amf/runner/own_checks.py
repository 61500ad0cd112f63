"""Recognises aisexec's own checks, which keep running while their result stays (see guard/repeating.py).

Their commands are changed only when they are run, because the configured ones are part of the digest.
"""

from __future__ import annotations

from typing import Final

from aisexec.config.types.cluster import Cluster
from aisexec.config.types.resources import address_of
from aisexec.config.types.wrappers import PING, url_of
from aisexec.services.base.programs import Programs, Ran
from aisexec.services.failover.amf.limits import TEXT_MAX
from aisexec.version import VERSION
from aisexec_guard.check_protocol import EVERY, FAILURE, NO_ANSWER, RESIDENT, TIMEOUT, VIRTUAL_IPS
from aisexec_guard.protocol import PINGER, URL_CHECKER

PGCHECK: Final = "aisexec-pgcheck"
VIRTUAL_IPS_MAX: Final = 256
"""The most addresses that the pinger is told, so that its command fits into a guard request."""


def substituted(argv: tuple[str, ...]) -> tuple[str, ...]:
    """Return the command to run for a node check."""
    return (PINGER, *argv[len(PING) :]) if argv[: len(PING)] == PING else argv


def pinger_variables(argv: tuple[str, ...], cluster: Cluster, nodeid: int) -> dict[str, str]:
    """Return what the pinger needs to tell the virtual IPs from the node's own addresses."""
    program, *hosts = argv
    if program != PINGER or len(hosts) == 1:  # a lone host is always asked
        return {}
    steps = (step for unit in cluster.units if unit.nodeid == nodeid for step in unit.components)
    addresses = [address.partition("%")[0] for address in map(address_of, steps) if address]
    addresses.sort(key=lambda address: address not in hosts)
    return {VIRTUAL_IPS: " ".join(addresses[:VIRTUAL_IPS_MAX])}


def is_own(argv: tuple[str, ...]) -> bool:
    """Return True if the command is one of aisexec's checks itself, and no script that calls one."""
    return argv[0].rpartition("/")[2] in (PINGER, PGCHECK, URL_CHECKER) or bool(url_of(argv))


def can_be_resident(argv: tuple[str, ...], programs: Programs) -> bool:
    """Return True for an own check, unless the guard has yet to upgrade and might not time single tests."""
    return is_own(argv) and programs.guard_release() == VERSION


def repeat_variables(failure: str, period: float, timeout: float, *, is_resident: bool) -> dict[str, str]:
    """Return what a command needs to repeat its test in one process."""
    variables = {
        FAILURE: "".join(filter(str.isprintable, failure[:TEXT_MAX])),
        EVERY: str(period),
        TIMEOUT: str(timeout),
    }
    return {**variables, RESIDENT: "1"} if is_resident else variables


def was_killed(result: Ran) -> bool:
    """Return True if a signal has ended a command. A resident check mostly sleeps, so that is no result."""
    return result.status < 0 and not result.timed_out


def is_pinger_broken(result: Ran) -> bool:
    """Return True if the pinger has printed an error instead of a result, as when its Python is gone."""
    return bool(result.status and result.output) and not result.timed_out and NO_ANSWER not in result.output
