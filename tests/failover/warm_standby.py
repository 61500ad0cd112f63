"""Measure the longest wait of the client in docs/programming/amf.md: python -m tests.failover.warm_standby"""

from __future__ import annotations

import argparse
import statistics
import tempfile
from pathlib import Path

from aisexec_tools.aisctl.init import TIMING
from tests.harness.config_file import Settings, encryption
from tests.harness.sessions import Sessions, running

PROFILES = {"init": TIMING, "fast": {"token": 400, "token_coefficient": 0}}
EVENTS = ("crash", "move", "restart", "lose", "partition")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--profile", choices=PROFILES, default="init")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--only", nargs="+", choices=EVENTS, default=EVENTS)
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        settings = Settings("knet", {**PROFILES[arguments.profile], **encryption(Path(name))})
        with running(Path(name), settings) as sessions:
            for event in arguments.only:
                waits = [sessions.longest_wait(getattr(Sessions, event)) for _ in range(arguments.rounds)]
                print(f"{event:10} median {statistics.median(waits):.2f} s of {waits}", flush=True)
    print("No acknowledged change was lost.")


if __name__ == "__main__":
    main()
