"""What tests/unit/config/test_takeover.py shares with other tests."""

from __future__ import annotations

from pathlib import Path

from aisexec.config.load import Loaded
from tests.unit.config.support import addresses_list, configure

FENCE = "amf {\nfence: /bin/true\n}\n"


def quorum(settings: str) -> str:
    return f"quorum {{\nprovider: corosync_votequorum\n{settings}\n}}\n"


def cluster(tmp_path: Path, nodes: int, settings: str, rest: str = "") -> Loaded:
    return configure(tmp_path, rest=addresses_list(nodes) + quorum(settings) + rest)
