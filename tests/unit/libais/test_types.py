"""`mypy --strict` accepts the manual's use of the library, and finds real mistakes."""

import subprocess
import sys
from pathlib import Path

import pytest

PROGRAM = """\
from typing import assert_type
import libais
from libais.kv import Compare, Put, Range, Target
with libais.connect() as cluster:
    result = cluster.kv.transaction([Compare("a", Target.VERSION, number=0)], [Put("a", "b")], [Range("a")])
    print(result.results[0].entries)
    cluster.queue("q", prefetch=10)
    cluster.queue("q", prefech=10)

async def main() -> int:
    async with libais.aconnect() as cluster, cluster.lock("a") as lock:
        return lock.number + await cluster.kv.aput("a", "b", ttl=3)

async def read(settings: libais.Settings) -> None:
    assert_type(await settings.aget("a"), bytes | None)
    assert_type(await settings.aget("a", b""), bytes)
    assert_type(await settings.aget("a", default=0), bytes | int)

async def read_mapping(mapping: libais.ckpt.Mapping) -> None:
    assert_type(await mapping.aget("a", b""), bytes)
"""


@pytest.mark.tier("ci")
def test_mypy_rejects_only_the_misspelt_option(tmp_path: Path) -> None:
    pytest.importorskip("mypy", reason="needs mypy")
    options = ["--strict", "--config-file=", "--follow-imports=silent", f"--cache-dir={tmp_path}"]
    result = subprocess.run(
        [sys.executable, "-m", "mypy", *options, "-c", PROGRAM],
        cwd=Path(__file__).parents[3], capture_output=True, text=True, check=False,
    )  # fmt: skip
    errors = [line for line in result.stdout.splitlines() if ": error: " in line]
    assert len(errors) == 1, result.stdout + result.stderr
    assert errors[0].startswith('<string>:8: error: Unexpected keyword argument "prefech"')
