"""Compare two commits by the traces of simulated tests and seeds, and show the first difference.

A trace has every AMF message, every request to a guard and the steps of each daemon's exit, with their
virtual times. The exit status is 0 if all traces are equal, 1 if some differ or exist in only one commit, and
2 if nothing could be compared.
"""

from __future__ import annotations

import argparse
import fcntl
import gzip
import json
import os
import subprocess
import sys
from collections.abc import Sequence
from fnmatch import fnmatch
from itertools import zip_longest
from pathlib import Path

from tests.traces import trees

RECORDER = Path(__file__).with_name("recorder.py")
USUAL_TESTS = ["tests/golden/failover", "tests/sim/test_amf*.py"]
CONTEXT_LINES = 4
WIDTH = 400
NAMES_MAX = 20
"""The number of differing traces that are named."""


class RecordingError(Exception):
    """A commit's traces are not available."""


def seeds(text: str) -> list[tuple[str, int]]:
    profile, numbers = text.split(":")
    first, _, last = numbers.partition("-")
    return [(profile, seed) for seed in range(int(first), int(last or first) + 1)]


def build_parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(prog="python -m tests.traces", description=__doc__)
    add = parser.add_argument
    add("old", help="a commit")
    add("new", nargs="?", help="another commit (default: the files of the checkout)")
    usual = " ".join(USUAL_TESTS)
    add("--tests", nargs="+", default=[], help=f"files, folders or patterns (without --seeds: {usual})")
    add("-k", default="", metavar="EXPRESSION", help="select tests by name, as pytest does")
    add("--tier", default="ci", help="the highest tier of the tests (default: ci)")
    add("--seeds", nargs="+", default=[], type=seeds, metavar="PROFILE:FIRST-LAST", help="as in amf:0-99")
    add("--cache", type=Path, default=trees.ROOT / "build/traces", help="default: build/traces")
    return parser


def select(tree: str, patterns: Sequence[str]) -> list[str]:
    """Return the tree's test files that match. A file that has moved is found by its name."""
    tests = [Path(path) for path in trees.files_of(tree) if fnmatch(path, "tests/*test_*.py")]
    selected = []
    for pattern in patterns:
        found = [path for path in tests if fnmatch(str(path), pattern) or path.is_relative_to(pattern)]
        found = found or [path for path in tests if path.name == Path(pattern).name]
        if not found:
            print(f"No test file of {tree[:12]} matches {pattern}.", file=sys.stderr)
        selected += found
    return sorted({str(path) for path in selected if path.name.startswith("test_")})


def record(tree: str, arguments: argparse.Namespace) -> list[tuple[str, Path]]:
    """Record what the cache lacks. Return each test file or profile with a file of its traces."""
    cache: Path = arguments.cache
    folder = cache / trees.digest(trees.code_digest(tree), RECORDER.read_text())
    folder.mkdir(exist_ok=True)
    options = ["--only-tier", "--tier", arguments.tier, "-k", arguments.k]
    patterns = arguments.tests or ([] if arguments.seeds else USUAL_TESTS)
    tests = {path: folder / trees.digest(path, options) for path in select(tree, patterns)}
    runs = {each: folder / trees.digest(each) for group in arguments.seeds for each in group}
    order = {
        "options": options,
        "tests": {path: str(file) for path, file in tests.items() if not file.exists()},
        "seeds": [(*each, str(file)) for each, file in runs.items() if not file.exists()],
    }
    if order["tests"] or order["seeds"]:
        print(f"Recording {tree[:12]}.", file=sys.stderr)
        subprocess.run(
            [sys.executable, RECORDER],
            cwd=trees.check_out(tree, cache),
            env=os.environ | {"PYTHONHASHSEED": "0", "PYTHONDONTWRITEBYTECODE": ""},
            input=json.dumps(order).encode(),
            stdout=sys.__stderr__,
            check=True,
        )
    files = [*tests.items(), *((profile, file) for (profile, _), file in runs.items())]
    if missing := [name for name, file in files if not file.exists()]:
        raise RecordingError(f"{missing[0]} did not run in {tree[:12]}; see the errors above")
    return files


def load(file: Path) -> dict[str, str]:
    traces: dict[str, str] = json.loads(gzip.decompress(file.read_bytes()))
    return traces


def compared(line: str) -> str:
    return line.partition("\t")[0]


class Traces:
    """The digests of one commit's traces. The traces themselves would not all fit into memory."""

    def __init__(self, files: list[tuple[str, Path]]) -> None:
        self.digests: dict[str, str] = {}
        self.failed: list[str] = []
        self.line_count = 0
        self._places: dict[str, tuple[Path, str]] = {}
        for source, file in files:
            for name, trace in load(file).items():
                lines = [compared(line) for line in trace.split("\n")]
                key = f"{source}::{name}"
                self.digests[key], self._places[key] = trees.digest(lines), (file, name)
                self.line_count += len(lines) - 1
                if lines[-1] == "failed":
                    self.failed.append(key)

    def lines(self, key: str) -> list[str]:
        file, name = self._places[key]
        return load(file)[name].split("\n")

    def follow_moves(self, other: Traces) -> None:
        """Give each test that `other` has in another file the key that it has there."""
        arrived = {key.partition("::")[2]: key for key in other.digests if key not in self.digests}
        for key in [key for key in self.digests if key not in other.digests]:
            if moved := arrived.pop(key.partition("::")[2], None):
                self.digests[moved], self._places[moved] = self.digests.pop(key), self._places.pop(key)


def show_difference(old: list[str], new: list[str]) -> None:
    pairs = enumerate(zip_longest(old, new, fillvalue=""))
    at = next(number for number, (one, other) in pairs if compared(one) != compared(other))
    print(f"The first difference is in line {at + 1}:")
    before, after = slice(max(0, at - CONTEXT_LINES), at), slice(at, at + CONTEXT_LINES)
    for sign, lines in (" ", old[before]), ("-", old[after]), ("+", new[after]):
        for line in lines:
            text = line.replace(compared(line) + "\t", "message ")
            print(sign, text if sign != " " and line is lines[0] else text[:WIDTH])


def compare(old: Traces, new: Traces) -> int:
    old.follow_moves(new)
    common = [key for key in new.digests if key in old.digests]
    different = [key for key in common if old.digests[key] != new.digests[key]]
    if different:
        print(different[0])
        show_difference(old.lines(different[0]), new.lines(different[0]))
    lists = {
        "differs": different,
        "only in the old commit": [key for key in old.digests if key not in new.digests],
        "only in the new commit": [key for key in new.digests if key not in old.digests],
        "fails in the new commit": new.failed,
    }
    for label, keys in lists.items():
        for key in keys[:NAMES_MAX]:
            print(f"{label}: {key}")
    if not common or not old.line_count:
        raise RecordingError("the selection has no messages or requests to compare; check --tests and -k")
    print(f"{len(common) - len(different)} of {len(common)} traces are equal ({new.line_count} lines).")
    return int(old.digests != new.digests)


def main(argv: Sequence[str] | None = None) -> int:
    arguments = build_parser().parse_args(argv)
    arguments.cache = arguments.cache.resolve()
    arguments.cache.mkdir(parents=True, exist_ok=True)
    try:
        with (arguments.cache / "lock").open("w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            names = arguments.old, arguments.new or trees.uncommitted_tree(arguments.cache)
            both = [trees.git("rev-parse", "--verify", name) for name in names]
            return compare(*(Traces(record(tree, arguments)) for tree in both))
    except (RecordingError, subprocess.CalledProcessError) as error:
        print(f"tests.traces: {error}", file=sys.stderr)
        return 2


if __name__ == "__main__":
    sys.exit(main())
