"""Runs programs that use checkpoints at random and die at random.

`python -m tests.harness.checkpoint_churn COUNT SEED` forks COUNT programs and replaces those that die.
SIGTERM kills them all.
"""

from __future__ import annotations

import contextlib
import ctypes
import os
import random
import signal
import sys
import time
import zlib
from typing import Final, NoReturn

from libais import ckpt
from libais.errors import CsException, ExistError, LibraryError, NotExistError

PR_SET_PDEATHSIG: Final = 1

RETAINED: Final = [f"lasting{number}" for number in range(8)]
"""These checkpoints are retained when no program has them open."""
TEMPORARY: Final = [f"passing{number}" for number in range(16)]
"""These checkpoints are deleted when their last user closes them."""

SECTIONS: Final = 8
LARGEST: Final = 20_000
DEATH: Final = 0.03
"""The probability that a program kills itself after a step."""
PAUSE: Final = 0.2
"""The maximum pause between steps, in seconds. Fifty programs then leave enough CPU time to start a node."""
TIMEOUT: Final = 60.0


def attributes(name: str) -> ckpt.Attributes:
    """Return the attributes with which all programs create the checkpoint."""
    return ckpt.Attributes(
        max_sections=SECTIONS + 1,
        max_section_size=LARGEST + 4,
        retention_duration=None if name in RETAINED else 0.0,
    )


def signed(data: bytes) -> bytes:
    """Append a checksum to the data, so that a torn write can be detected."""
    return data + zlib.crc32(data).to_bytes(4, "little")


def is_intact(data: bytes) -> bool:
    """Return true if the data's checksum is correct."""
    return signed(data[:-4]) == data


def change(rng: random.Random, handle: ckpt.Handle, opened: dict[str, ckpt.Checkpoint]) -> None:
    """Perform one random checkpoint operation."""
    name = rng.choice(RETAINED + TEMPORARY)
    checkpoint = opened.get(name)
    if checkpoint is None:
        opened[name] = handle.open(name, attributes(name))
    elif rng.random() < 0.05:
        handle.unlink(name)
    elif rng.random() < 0.1:
        opened.pop(name).close()
    else:
        section = f"section{rng.randrange(SECTIONS)}"
        data = signed(rng.randbytes(rng.randrange(LARGEST)))
        match rng.randrange(8):
            case 0:
                checkpoint.section_delete(section)
            case 1 | 2:
                checkpoint.section_create(section, data)
            case 3:
                assert is_intact(checkpoint.read(section)), f"{name} {section} is torn"
            case _:
                checkpoint.section_overwrite(section, data)


def connect() -> ckpt.Handle:
    """Connect, and retry until the daemon is running."""
    while True:
        try:
            return ckpt.Handle(retry_for=TIMEOUT)
        except LibraryError:
            time.sleep(0.5)


def live(seed: int) -> NoReturn:
    """Run one program until it kills itself or loses the daemon. Exit status 3 means an error."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    rng = random.Random(seed)
    opened: dict[str, ckpt.Checkpoint] = {}
    try:
        handle = connect()
        while rng.random() > DEATH:
            # Other programs change the same checkpoints.
            with contextlib.suppress(ExistError, NotExistError):
                change(rng, handle, opened)
            time.sleep(rng.random() * PAUSE)
        os.kill(os.getpid(), signal.SIGKILL)
    except LibraryError:
        os._exit(0)  # The daemon is gone.
    except (AssertionError, CsException) as error:
        print(f"{type(error).__name__}: {error}", flush=True)
    os._exit(3)


def main() -> None:
    count, seed = int(sys.argv[1]), int(sys.argv[2])
    os.nice(10)  # A starting node needs the CPU more.
    alive: set[int] = set()
    born = 0

    def end(signo: int, frame: object) -> None:
        for pid in alive:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        print(f"programs {born}", flush=True)
        os._exit(0)

    signal.signal(signal.SIGTERM, end)
    while True:
        while len(alive) < count:
            signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
            born += 1
            pid = os.fork()
            if pid == 0:
                signal.signal(signal.SIGTERM, signal.SIG_DFL)
                signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
                live(seed * 1_000_000 + born)
            alive.add(pid)
            signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
        pid, _ = os.wait()
        alive.discard(pid)


if __name__ == "__main__":
    main()
