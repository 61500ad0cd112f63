"""The fence agent that dlm_controld runs when a node has failed. See docs/operating/gfs2.md.

dlm_controld looks for `dlm_stonith` on its PATH, passes `node` and `fail_time` on standard input, and
discards the output. It takes exit status 0 as proof that the node has been off since `fail_time`. It waits
without a timeout, and kills the agent if the node rejoins its group with no locks.

The daemon makes every decision, and logs why the agent has to wait.
"""

from __future__ import annotations

import sys
import syslog
import time
from collections.abc import Callable, Iterable
from typing import Final

from libais import amf_admin
from libais.errors import CsException, TryAgainError

POLL_INTERVAL: Final = 0.25


def parse_request(lines: Iterable[str]) -> tuple[int, int]:
    """Return the failed node's id and the time of its failure. Raises ValueError."""
    options = dict(line.strip().partition("=")[::2] for line in lines)
    words = [options.get(name, "") for name in ("node", "fail_time")]
    if not all(word.isdecimal() and int(word) for word in words):
        raise ValueError("standard input must have the lines node=ID and fail_time=SECONDS")
    return int(words[0]), int(words[1])


def wait_for_proof(order: Callable[[amf_admin.Operation, str, str], object], nodeid: int, since: int) -> None:
    """Return when the daemon has proof that a node has been off since a time. Raises CsException."""
    while True:
        try:
            order(amf_admin.Operation.ENSURE_OFF, str(nodeid), str(since))
        except (amf_admin.RefusedError, TryAgainError):
            time.sleep(POLL_INTERVAL)
        else:
            return


def main() -> int:
    """Run the agent, and return its exit status."""
    try:
        nodeid, fail_time = parse_request(sys.stdin)
        with amf_admin.Handle() as amf:
            wait_for_proof(amf.order, nodeid, fail_time)
    except (ValueError, CsException) as error:
        print(f"dlm_stonith: {error}", file=sys.stderr)
        syslog.openlog("dlm_stonith", facility=syslog.LOG_DAEMON)
        syslog.syslog(syslog.LOG_ERR, f"Cannot confirm that a node is off: {error}")
        return 1
    return 0
