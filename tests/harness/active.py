"""A test service that locks FILE and logs to it when it starts, stops or finds a second active copy.

    python active.py FILE
"""

import fcntl
import os
import signal
import sys

with open(sys.argv[1], "a") as notes:
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTERM})
    try:
        fcntl.flock(notes, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        print("twice", os.getpid(), file=notes, flush=True)
        sys.exit(1)
    print("begins", os.getpid(), file=notes, flush=True)
    signal.sigwait({signal.SIGTERM})
    print("ends", os.getpid(), file=notes, flush=True)
