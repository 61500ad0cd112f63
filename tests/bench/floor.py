"""Measure the floor of a CPG stream: a C loop that only encrypts, sends, receives and decrypts its datagrams.

The loop has no clients, no token and no ordering, and all its datagrams and batches are full.

One process sends to two others on loopback. For knet it uses AES-256-CBC and HMAC-SHA-256 from ipsec-mb, so
it needs libipsec-mb-dev. Its rate is the number of messages that the datagrams would carry, with 191 bytes of
headers for each.
"""

from __future__ import annotations

import resource
import subprocess
from pathlib import Path

from aisexec.net.knet.sizes import HASH_SIZES, Overhead, payload_max
from aisexec.net.knet.wire import DATA
from aisexec_tools.bench.build import compiled
from aisexec_tools.bench.figures import BenchError
from tests.bench.counts import Figures
from tests.bench.plan import Part, Point
from tests.bench.ring import CLIENTS
from tests.bench.systems import NICE, TIMEOUT

SOURCES = Path(__file__).parent / "floor_loop"
PACKAGES = "apt-get install gcc libc6-dev libipsec-mb-dev"
MTU = 1500
UDPU_DATAGRAM, UDPU_PAYLOAD = 1455, 1402
"""The bytes of a full frame on udpu, and those that messages can use (docs/protocol/totem.md, 7)."""
MESSAGE_OVERHEAD = 2 + 5 + 184
"""The bytes that each message adds: its length, the group prefix and CPG's header."""


def datagram(part: Part) -> tuple[int, int]:
    """Return the size of a full datagram, and the bytes of messages that it carries."""
    if part is not Part.KNET:
        return UDPU_DATAGRAM, UDPU_PAYLOAD
    overhead = Overhead(HASH_SIZES["sha256"], encrypts=True)
    payload = payload_max(MTU, False, overhead)
    return overhead.datagram(DATA.size + payload), payload


def measure(point: Point, seconds: float) -> Figures:
    """Return the messages per second that the datagrams would carry, and the CPU microseconds for each."""
    size, payload = datagram(point.part)
    program = compiled("floor", SOURCES, ["-lIPSec_MB"], PACKAGES, CLIENTS)
    words = [*NICE, str(program), str(size), str(int(point.part is Part.KNET)), str(seconds)]
    before = _cpu_of_children()
    done = subprocess.run(words, capture_output=True, text=True, timeout=seconds + TIMEOUT, check=False)
    if done.returncode:
        raise BenchError(f"the loop has failed with status {done.returncode}: {done.stderr.strip()}")
    rate = float(done.stdout) * payload / (point.size + MESSAGE_OVERHEAD)
    return {"rate": rate, "daemons_cpu": 1e6 * (_cpu_of_children() - before) / (rate * seconds)}


def _cpu_of_children() -> float:
    usage = resource.getrusage(resource.RUSAGE_CHILDREN)
    return usage.ru_utime + usage.ru_stime
