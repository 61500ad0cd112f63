"""Runs many short commands on a node from one process: python -m tests.harness.command_runner < list.

It reads a JSON list of {"program", "arguments", "ours", "uid", "stdin"} and writes a list of {"status",
"out", "err"}. aisexec's tools run in a fork with their modules already imported.
"""

from __future__ import annotations

import importlib
import json
import os
import sys
import tempfile
import traceback
from typing import Any, NoReturn

MODULES = {
    "corosync-cfgtool": "aisexec_tools.corosync.cfgtool",
    "corosync-cmapctl": "aisexec_tools.corosync.cmapctl",
    "corosync-cpgtool": "aisexec_tools.corosync.cpgtool",
    "corosync-quorumtool": "aisexec_tools.corosync.quorumtool",
}


def become(step: dict[str, Any]) -> NoReturn:
    """Run the command in this forked process, and exit with its status."""
    if step.get("uid"):
        os.setgroups([])
        os.setgid(step["uid"])
        os.setuid(step["uid"])
    if not step["ours"]:
        os.execvp(step["program"], [step["program"], *step["arguments"]])
    sys.argv = [step["program"], *step["arguments"]]
    try:
        status = importlib.import_module(MODULES[step["program"]]).main()
        sys.stdout.flush()
    except SystemExit as end:
        status = end.code
    except BaseException:
        traceback.print_exc()
        status = 99
    sys.stderr.flush()
    os._exit(status)


def run(step: dict[str, Any]) -> dict[str, Any]:
    """Run one command and return its exit status and output."""
    with tempfile.TemporaryFile() as given, tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as err:
        given.write(step["stdin"].encode())
        given.seek(0)
        pid = os.fork()
        if pid == 0:
            for number, file in enumerate((given, out, err)):
                os.dup2(file.fileno(), number)
            become(step)
        status = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        out.seek(0)
        err.seek(0)
        texts = [file.read().decode("utf-8", "surrogateescape") for file in (out, err)]
    return {"status": status, "out": texts[0], "err": texts[1]}


if __name__ == "__main__":
    steps = json.load(sys.stdin)
    if any(step["ours"] for step in steps):
        for module in MODULES.values():
            importlib.import_module(module)
    json.dump([run(step) for step in steps], sys.stdout)
