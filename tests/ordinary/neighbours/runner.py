"""Plays rows on three real nodes of one build."""

import json
import subprocess
import time
from pathlib import Path

from tests.harness.cluster import Cluster
from tests.harness.config_file import Settings
from tests.harness.node import ROOT
from tests.ordinary.neighbours.rows import BYSTANDERS, PLACES, ROWS
from tests.ordinary.neighbours.table import bystander

HERE = Path(__file__).parent
POLL = 0.05
READY_TIMEOUT = 120.0
END_TIMEOUT = 60.0


def play(names, build, directory):
    """Return each process's result, by row and by process. The results and all logs stay in `directory`."""
    directory.mkdir(parents=True)
    build.executable("async_sender", directory, HERE / "programs")
    results = {}
    remaining = list(names)
    while remaining:
        # A process that has failed or still runs would disturb the later rows, so they get a new cluster.
        place = directory / f"nodes{len(results)}"
        with Cluster("aaa", place, Settings(totem={}, checkout=build.checkout)) as cluster:
            cluster.start()
            launchers = {nodeid: _launch(node, build) for nodeid, node in cluster.nodes.items()}
            while remaining:
                name = remaining.pop(0)
                results[name] = _play_row(ROWS[name], launchers, directory / name)
                if any("error" in result for result in results[name].values()):
                    break
    return results


def _launch(node, build):
    command = [build.python, "-P", HERE / "launcher.py", build.checkout or ROOT]
    with (node.directory / "programs.log").open("w") as log:
        return node.popen(command, stdin=subprocess.PIPE, stdout=log, stderr=subprocess.STDOUT)


def _play_row(row, launchers, directory):
    directory.mkdir()
    processes = []

    def start(process, node, function, arguments):
        order = {"process": process, "function": function, "arguments": arguments}
        print(json.dumps({**order, "directory": str(directory)}), file=launchers[node].stdin, flush=True)
        processes.append(process)

    def wait_for(suffixes, timeout):
        end = time.monotonic() + timeout
        for process in processes:
            paths = [directory / f"{process}.{suffix}" for suffix in suffixes]
            while not any(map(Path.exists, paths)) and time.monotonic() < end:
                time.sleep(POLL)

    for number, role in enumerate(row.roles, start=1):
        start(f"{role.function}{number}@{role.node}", role.node, f"heavy.{role.function}", role.arguments)
    # The bystanders connect later, and so get only what the heavy programs have left.
    wait_for(("ready", "json"), READY_TIMEOUT)
    for node in PLACES:
        for kind in BYSTANDERS:
            is_busy = kind == "publisher" and row.publisher_pause
            arguments = {"pause": row.publisher_pause} if is_busy else {}
            start(bystander(kind, node), node, f"bystanders.{kind}", arguments)
    wait_for(("ready", "json"), READY_TIMEOUT)
    (directory / "go.partial").write_text(str(time.monotonic() + row.seconds))
    (directory / "go.partial").rename(directory / "go")
    time.sleep(row.seconds)
    wait_for(("json",), END_TIMEOUT)
    return {process: _result(directory / f"{process}.json") for process in processes}


def _result(path):
    return json.loads(path.read_text()) if path.exists() else {"error": "it was killed, or did not end"}
