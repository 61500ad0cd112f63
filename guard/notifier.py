"""The process that delivers one alert or runs one hook, so that neither the daemon nor the guard blocks.

It reads a `protocol.Notification` from standard input, because every user can read a command line. Then it
calls a webhook, or replaces itself with a command. Its output never contains the URL.
"""

from __future__ import annotations

import json
import os
import re
import signal
import sys
import time
from typing import Final

from aisexec_guard.core.effects import Identity
from aisexec_guard.kernel.accounts import Accounts
from aisexec_guard.kernel.child import describe_exec_error, input_file, set_parent_death_signal
from aisexec_guard.kernel.identity import NotPreparedError, apply_identity
from aisexec_guard.kernel.scripts import execute
from aisexec_guard.protocol import Notification

NOT_EXECUTED: Final = 127

_FRACTION: Final = re.compile(r"%%|%0?([1-9]?)N")


def main() -> None:
    """Deliver the notification, and exit with status 0 on success."""
    notification, parent = Notification(**json.load(sys.stdin)), os.getppid()
    if notification.url:
        from aisexec_guard.webhook import post  # it is slow to import, and the user may be unable to read it
    try:
        login = apply_identity(Identity(notification.user), Accounts.take_from_environment())
    except NotPreparedError as error:
        sys.exit(str(error))
    set_parent_death_signal(parent)
    os.environ.update({**login, **notification.env})
    if notification.url:
        sys.exit(post(notification) or None)
    if notification.timestamp_format:
        os.environ.update(CRM_alert_timestamp=format_time(notification.timestamp_format, notification.time))
    os.dup2(input_file(notification.body), 0)
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, and the command would inherit that
        signal.signal(number, signal.SIG_DFL)
    try:
        execute(notification.argv, os.environ)
    except OSError as error:
        print(describe_exec_error(notification.argv[0], error), file=sys.stderr)
        sys.exit(NOT_EXECUTED)


def format_time(pattern: str, nanoseconds: int) -> str:
    """Format a time in the local zone as strftime(3) does. As in Pacemaker, %3N is a fraction of 3 digits."""
    seconds, fraction = divmod(nanoseconds, 10**9)

    def digits(found: re.Match[str]) -> str:
        return "%%" if found[0] == "%%" else f"{fraction:09}"[: int(found[1] or 9)]

    return time.strftime(_FRACTION.sub(digits, pattern), time.localtime(seconds))
