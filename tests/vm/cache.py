"""Keeps what is slow to build in a cache folder, under a digest of its inputs."""

from __future__ import annotations

import fcntl
import hashlib
import os
import shutil
import subprocess
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from tests.drop_in.sources import ROOT

CACHE_VARIABLE = "AISEXEC_VM_CACHE"
KEPT = 4
"""The cache keeps this many entries of each kind, and removes those that were used longest ago."""


def digest(parts: Iterable[str | Path]) -> str:
    """Return a digest of texts and files. A relative path is relative to the checkout."""
    summed = hashlib.sha256()
    for part in parts:
        content = part.encode() if isinstance(part, str) else (ROOT / part).read_bytes()
        summed.update(hashlib.sha256(content).digest())
    return summed.hexdigest()[:12]


def cached(kind: str, key: str, build: Callable[[Path], None]) -> Path:
    """Return the cache's folder for `key`. If there is none, `build` fills an empty one."""
    cache = Path(os.environ.get(CACHE_VARIABLE) or ROOT / "build" / "vm").resolve()
    cache.mkdir(parents=True, exist_ok=True)
    place = cache / f"{kind}-{key}"
    with (cache / f"{place.name}.lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not (place / "done").exists():
            shutil.rmtree(place, ignore_errors=True)
            place.mkdir()
            build(place)
        (place / "done").touch()
        by_age = sorted(cache.glob(f"{kind}-*/done"), key=lambda done: done.stat().st_mtime)
        for done in by_age[:-KEPT]:
            done.unlink()
            shutil.rmtree(done.parent)
    return place


def call(*arguments: str | Path, environment: Mapping[str, str] | None = None) -> str:
    """Run a build step, assert that it succeeds, and return its output."""
    done = subprocess.run(
        arguments,
        env=environment,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    assert done.returncode == 0, f"{arguments}: exit status {done.returncode}\n{done.stdout[-5000:]}"
    return done.stdout
