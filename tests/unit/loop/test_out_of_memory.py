"""A process that runs out of memory exits with a log line, wherever that happens. A huge size is survived."""

from __future__ import annotations

import subprocess
import sys
from pathlib import Path

import pytest

from aisexec.exit_codes import ExitCode
from aisexec.loop.out_of_memory import OUT_OF_MEMORY

pytestmark = pytest.mark.tier("ci")

PROGRAM = """
import gevent, mmap, resource, sys, threading
from aisexec.config.model import Destinations, Logging
from aisexec.diagnostics.log import Logger
from aisexec.host.memory import start_thread
from aisexec.loop.out_of_memory import exit_when_out_of_memory

logger = Logger(Logging(Destinations(to_logfile=True, logfile=sys.argv[1], to_syslog=False)))
logger.start_thread()
exit_when_out_of_memory(logger)
hub, kept = gevent.get_hub(), None

def limit():
    used = int(open("/proc/self/statm").read().split()[0]) * mmap.PAGESIZE
    resource.setrlimit(resource.RLIMIT_AS, (used + (1 << 20),) * 2)

def exhaust():
    global kept
    limit()
    while True:
        kept = kept, bytes(1000)

def huge():
    bytes(1 << 60)

def without_room_for_a_thread():
    start_thread("first", int).join()  # The C library keeps its stack for the next thread.
    try:
        exhaust()
    except MemoryError:
        start_thread("second", int)

fail = {fail}
{place}
gevent.sleep(0.001)
"""

PLACES = {
    "watcher": "hub.loop.timer(0).start(fail)",
    "callback": "hub.loop.run_callback(fail)",
    "greenlet": "gevent.spawn(fail).join()",
    "thread pool": "hub.threadpool.spawn(fail).wait()",
    "thread": "start_thread('test', fail).join()",
    "finalizer": "type('Object', (), {'__del__': lambda self: fail()})()",
}


def run(fail: str, place: str, log: Path) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", PROGRAM.format(fail=fail, place=PLACES[place]), log]
    return subprocess.run(command, capture_output=True, text=True, timeout=60, check=False)


@pytest.mark.parametrize(
    ("fail", "place"), [*(("exhaust", place) for place in PLACES), ("without_room_for_a_thread", "callback")]
)
def test_lack_of_memory_ends_the_process(fail: str, place: str, tmp_path: Path) -> None:
    done = run(fail, place, tmp_path / "log")
    assert done.returncode == ExitCode.FATAL_ERROR, done.stderr
    assert (tmp_path / "log").read_text().endswith(f"{OUT_OF_MEMORY}\n")


@pytest.mark.parametrize("place", PLACES)
def test_huge_size_is_only_reported(place: str, tmp_path: Path) -> None:
    done = run("huge", place, tmp_path / "log")
    assert done.returncode == 0
    assert "MemoryError" in done.stderr
