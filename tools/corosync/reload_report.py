"""Explain why a reload failed. The daemon's reply is only an error number."""

from __future__ import annotations

from pathlib import Path

from aisexec.config.load import load

REASONS_MAX = 20
STOCK = "corosync"


def reasons(executive: int, reported: list[str]) -> list[str]:
    """Return a `file:line: problem; fix` line for each error in the file that process `executive` uses.

    If the file is valid, return `reported`, the daemon's own explanation. For corosync, whose parser differs,
    return [].
    """
    if _is_stock(executive):
        return []
    loaded = load(_path(executive))
    if not loaded.errors:
        log = "is valid in itself; the log says which node cannot use it, and why"
        return reported or [f"{loaded.path} {log}"]
    found = [str(problem) for problem in loaded.errors]
    more = len(found) - REASONS_MAX
    return found[:REASONS_MAX] + ([f"{more} more: aisexec -t -c {loaded.path}"] if more > 0 else [])


def _is_stock(executive: int) -> bool:
    """Return True if the process is corosync. Check its executable, as aisexec has the same process name."""
    try:
        return (Path("/proc") / str(executive) / "exe").readlink().name.startswith(STOCK)
    except OSError:
        return False


def _path(executive: int) -> str | None:
    """Return the file given to the process with -c, or None if it uses the default."""
    words = _read(executive, "cmdline").split("\0")
    place = words.index("-c") + 1 if "-c" in words else len(words)
    return words[place] if place < len(words) else None


def _read(executive: int, name: str) -> str:
    try:
        return (Path("/proc") / str(executive) / name).read_text(errors="surrogateescape")
    except OSError:
        return ""
