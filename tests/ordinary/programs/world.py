"""Everything around an ordinary program: its customers, its database and the log of facts for the judge.

A process runs in its program's directory. The runner creates the file `go` there when the customers arrive,
and `stop` when they leave. world.h is the same for C.
"""

import asyncio
import json
import os
import time
from pathlib import Path

PACE = 0.25
"""The seconds between two requests, except in a burst."""

NUMBERS_PER_NODE = 1_000_000
LAST = NUMBERS_PER_NODE - 1
"""The serial number of the request that follows `stop`."""

DATABASE_DOWN = (1.0, 4.0)
"""The seconds after `go` between which the failing database is down."""

DISTURBED_NODE = 2
SLOW_ANSWER = 4.5
"""The seconds after `go` at which `look_up` answers on the disturbed node, in the midst of the outage."""


class DatabaseError(ConnectionError):
    """The program's own database, which is no part of the cluster, has refused the connection."""


def enter():
    """Begin a new process. The launcher calls this after the fork."""
    global _facts, _process, _scenario, node, is_burst
    _facts = os.open("facts", os.O_WRONLY | os.O_APPEND)
    _process = os.environ["ORDINARY_PROCESS"]
    _scenario = os.environ["ORDINARY_SCENARIO"]
    node = int(_process.partition("@")[2])
    is_burst = _scenario == "burst"
    record("start")


def line(process, kind, key="", detail=""):
    text = " ".join(str(detail).split())
    return f"{time.monotonic():.6f}\t{process}\t{kind}\t{key}\t{text}\n".encode()


def record(kind, key="", detail=""):
    os.write(_facts, line(_process, kind, key, detail))


def ready():
    """Report that the process has started up. The customers arrive when all processes have."""
    record("ready")


def _elapsed():
    try:
        return time.monotonic() - float(Path("go").read_text())
    except FileNotFoundError:
        return -1.0


# The customers.


def _requests():
    """Yield the number of each request, and None for each pause."""
    record("begun")
    ready()
    while _elapsed() < 0:
        yield None
    count = int(os.environ["ORDINARY_COUNT"])
    # A restarted process continues with the next request, because the customer has seen the last one fail.
    position = os.open(f"{_process}.position", os.O_RDWR | os.O_CREAT)
    serial = int(os.read(position, 16) or 0)
    while serial < (count or LAST):
        serial = LAST if not count and os.path.exists("stop") else serial + 1
        os.pwrite(position, b"%d" % serial, 0)
        number = node * NUMBERS_PER_NODE + serial
        record("offered", number)
        yield number
        record("accepted", number)
        if not is_burst:
            yield None
    finished()


def requests():
    """Yield the numbers of the customers' requests. One counts as accepted when the loop's body ends."""
    for number in _requests():
        if number is None:
            time.sleep(PACE)
        else:
            yield number


async def arequests():
    for number in _requests():
        if number is None:
            await asyncio.sleep(PACE)
        else:
            yield number


def begin():
    """Wait for the customers, in a process that takes no requests. It must call `finished` in the end."""
    record("begun")
    ready()
    while _elapsed() < 0:
        time.sleep(PACE)


def finished():
    """Report that the process has nothing more to do, so that it may exit."""
    record("finished")


def afterwards():
    """Yield again and again once the customers have left."""
    ready()
    while True:
        time.sleep(2 * PACE)
        if os.path.exists("stop"):
            yield


# The database.


def _is_down():
    return _scenario == "dependency" and DATABASE_DOWN[0] <= _elapsed() < DATABASE_DOWN[1]


def _is_unlucky(number):
    """The last request fails once, when no other request follows that could wake the program."""
    if _scenario != "dependency" or number % NUMBERS_PER_NODE != LAST or os.path.exists(f"failed{number}"):
        return False
    Path(f"failed{number}").touch()
    return True


def work(data, seconds=0.0):
    """Do the work of a request in the database. Raises DatabaseError while that is down."""
    number = int(data)
    record("attempt", number)
    if _is_down() or _is_unlucky(number):
        raise DatabaseError("the database refuses connections")
    time.sleep(seconds)
    record("done", number)


def receive(data, cpu_seconds=0.0):
    """Process a message with a database driver that waits through an outage."""
    while _is_down():
        time.sleep(PACE)
    end = time.perf_counter() + cpu_seconds
    while time.perf_counter() < end:
        pass
    record("done", int(data))


def look_up():
    """Ask the database for an amount, which is 1. On the disturbed node, one answer takes seconds."""
    if _is_down():
        raise DatabaseError("the database refuses connections")
    if _scenario in ("restart", "cut") and node == DISTURBED_NODE:
        time.sleep(max(SLOW_ANSWER - _elapsed(), 0))
    return 1


def duty(term):
    """Do a leader's periodic work in the database. `term` is the leadership's fencing token."""
    if _is_down():
        record("failed duty", term)
        raise DatabaseError("the database refuses connections")
    record("duty", term)
    time.sleep(PACE)


# What the program shows to its users.


def show(value):
    """Show the current state, of which the judge reads the last."""
    record("shown", detail=json.dumps(value))


def alert(what):
    """Tell the operator that the program may have missed something."""
    record("warning", detail=what)
