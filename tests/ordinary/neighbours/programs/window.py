"""The measured period of a row, as its processes see it.

A process runs in its row's directory. When all processes are ready, the runner creates the file `go` there,
which holds the end of the period on the monotonic clock.
"""

import functools
import itertools
import os
import time
from pathlib import Path

POLL = 0.05
DRAIN_TIMEOUT = 5.0
"""Data counts as lost if its sender has finished, and nothing has arrived for this many seconds."""


def write(name, text):
    """Create a file that no reader sees incomplete."""
    partial = Path(f"{name}.partial")
    partial.write_text(str(text))
    partial.rename(name)


def process():
    """Return this process's name, which is unique in its row."""
    return os.environ["NEIGHBOUR"]


def own_name():
    """Return a name for a queue, a group or a key that no other process uses."""
    return f"{shared_name()}/{process()}"


def shared_name():
    """Return the name that the row's processes share. Earlier rows may have left theirs in the cluster."""
    return Path.cwd().name


@functools.cache
def end():
    """Report that the process is ready, wait for the period to begin, and return its end."""
    write(f"{process()}.ready", "")
    while not os.path.exists("go"):
        time.sleep(POLL)
    return float(Path("go").read_text())


def is_open():
    return end() > time.monotonic()


def numbers():
    """Yield 0, 1, 2 and so on during the period."""
    return itertools.takewhile(lambda _: is_open(), itertools.count())


def work(seconds):
    """Use the CPU. After the period a backlog is only counted, so this then returns at once."""
    until = min(time.monotonic() + seconds, end()) if seconds else 0
    while time.monotonic() < until:
        pass


def report_sent(count, stream="sent"):
    """Tell the receivers how much they must get, and return the sender's result."""
    write(stream, count)
    return {"calls": count}


def receive(take, stream="sent"):
    """Call `take(timeout)` until all that was sent has arrived or is lost, and return the receiver's result.

    `take` returns the number of items that it got, or raises TimeoutError.
    """
    end()
    received = 0
    quiet = 0.0
    while True:
        try:
            received += take(POLL)
            quiet = 0.0
        except TimeoutError:
            if os.path.exists(stream):
                missing = int(Path(stream).read_text()) - received
                quiet += POLL
                if missing <= 0 or quiet > DRAIN_TIMEOUT:
                    return {"lost": max(missing, 0)}
