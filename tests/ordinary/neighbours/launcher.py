"""Forks a process on its node for each line of JSON on standard input.

This script runs with the Python of the library under test, so it imports nothing from `tests`. It imports the
programs once, because the imports of a dozen processes would take longer than a row.
"""

import ctypes
import gc
import importlib
import json
import os
import signal
import sys
import traceback
from pathlib import Path

PR_SET_PDEATHSIG = 1
PRELOADED = ("libais.connection", "bystanders", "heavy")

sys.path.insert(0, str(Path(__file__).with_name("programs")))
window = importlib.import_module("window")


def run(order):
    """Run the function, and write its result or its error to PROCESS.json."""
    ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    os.chdir(order["directory"])
    os.environ["NEIGHBOUR"] = order["process"]
    module, function = order["function"].split(".")
    try:
        result = getattr(sys.modules[module], function)(**order["arguments"])
    except Exception as error:
        traceback.print_exc()
        result = {"error": f"{type(error).__name__}: {error}"}
    window.write(f"{order['process']}.json", json.dumps(result))


def main():
    for name in PRELOADED:
        importlib.import_module(name)
    library = Path(sys.modules["libais"].__file__).resolve()
    assert library.parents[1] == Path(sys.argv[1]).resolve(), f"{library} is not the library under test"
    gc.freeze()
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    for line in sys.stdin:
        if os.fork() == 0:
            try:
                run(json.loads(line))
            finally:
                os._exit(0)


if __name__ == "__main__":
    main()
