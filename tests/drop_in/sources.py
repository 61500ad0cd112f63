"""Lists and copies the source files from which packages and wheels are built."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

ROOT = Path(__file__).parents[2]
NO_SOURCES = ("tests/", ".")


def sources() -> list[Path]:
    """Return the source files, relative to the top of the checkout."""
    listed = subprocess.run(
        ["git", "ls-files", "--cached", "--others", "--exclude-standard"],
        cwd=ROOT,
        capture_output=True,
        text=True,
        check=True,
    ).stdout.splitlines()
    return [Path(name) for name in listed if not name.startswith(NO_SOURCES) and (ROOT / name).is_file()]


def copy_sources(place: Path) -> None:
    """Copy the sources, so that a build neither reuses nor leaves files in the checkout."""
    for path in sources():
        (place / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy2(ROOT / path, place / path)


def is_newer(built: Path) -> bool:
    """Return true if the file exists and is newer than all sources."""
    return built.exists() and built.stat().st_mtime > max((ROOT / path).stat().st_mtime for path in sources())
