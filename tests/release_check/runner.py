"""Runs the parts of a release check one after another, and prints the result and the time of each."""

import subprocess
import time
from pathlib import Path
from typing import NamedTuple
from xml.etree import ElementTree

ROOT = Path(__file__).parents[2]
PASSED = "passed"


class Part(NamedTuple):
    command: list[str]
    needs: tuple[str, ...] = ()
    """The earlier parts whose products this part uses. They cache them, so that a rerun is quick."""
    is_pytest: bool = False
    """True if the command runs named tests. The part then fails if pytest skips one of them."""


def run_parts(parts, names, directory):
    """Run the named parts and those that they need, with logs in the directory. Return true if all pass."""
    wanted = {*names, *(needed for name in names for needed in parts[name].needs)}
    directory.mkdir(parents=True, exist_ok=True)
    print(f"The logs are in {directory}.")
    began = time.monotonic()
    results = {}
    for name, part in parts.items():
        if name not in wanted:
            continue
        print(f"{name:<16}", end="", flush=True)
        part_began = time.monotonic()
        if broken := [needed for needed in part.needs if results[needed] != PASSED]:
            results[name] = f"NOT RUN, because {broken[0]} failed"
        else:
            results[name] = _run(part, directory / f"{name}.log")
        print(f"{_minutes_since(part_began)}  {results[name]}", flush=True)
    failed = [name for name, result in results.items() if result != PASSED]
    print(f"{'total':<16}{_minutes_since(began)}  {len(results) - len(failed)} of {len(parts)} parts passed")
    if failed:
        print(f'To repeat what failed, run: make release-check PARTS="{" ".join(failed)}"')
    return not failed


def _run(part, log):
    report = log.with_suffix(".xml")
    command = [*part.command, f"--junitxml={report}"] if part.is_pytest else part.command
    with log.open("w") as output:
        process = subprocess.Popen(command, cwd=ROOT, stdin=subprocess.DEVNULL, stdout=output, stderr=output)
    try:
        status = process.wait()
    except KeyboardInterrupt:
        process.wait()  # The part got Ctrl-C as well, and needs time to remove its machines.
        raise
    if status:
        return f"FAILED, see {log.name}"
    if part.is_pytest and (skips := ElementTree.parse(report).findall(".//skipped")):
        return f"INCOMPLETE, {len(skips)} skipped: {skips[0].get('message')}"
    return PASSED


def _minutes_since(began):
    return f"{(time.monotonic() - began) / 60:5.1f} min"
