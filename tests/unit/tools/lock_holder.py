"""Runs `aisctl lock run` without a cluster. Its arguments are LOCK COMMAND...

LOCK is a file descriptor that stands in for the lock's connection. Data or EOF on it means the lock is lost.
"""

import os
import select
import sys

from aisexec_tools.common.lck_run import Command, GuardKilledError, LostError, forwarding_signals


class Lock:
    def __init__(self, fd):
        self.fd, self.handle = fd, self
        os.set_inheritable(fd, False)

    def fileno(self):
        return self.fd

    @property
    def lost(self):
        return bool(select.select([self.fd], [], [], 0)[0])


with forwarding_signals() as commands:
    commands.append(Command(sys.argv[2:], os.environ, Lock(int(sys.argv[1]))))
    if os.environ.get("SIGNAL_BEFORE_START"):
        os.kill(os.getpid(), int(os.environ["SIGNAL_BEFORE_START"]))
    try:
        status = commands[0].run()
    except (LostError, GuardKilledError) as error:
        sys.exit(type(error).__name__)
sys.exit(status if status >= 0 else 128 - status)
