"""Imports a program's modules once, and then forks a process for each start of the program.

    python -m tests.harness.fork_server DESCRIPTOR PADDING MODULE...

`tests.harness.forking` starts this server and sends the requests. A child sets itself up as the command line
of `aisexec_tools.lab.Namespace.enter` would, and then runs the program until the interpreter exits.
"""

from __future__ import annotations

import ctypes
import gc
import importlib
import json
import os
import runpy
import signal
import socket
import sys
from pathlib import Path
from typing import Any

CLONE_NEWNS, CLONE_NEWNET = 0x20000, 0x40000000
MS_BIND, MS_REC, MS_PRIVATE = 0x1000, 0x4000, 0x40000
PR_SET_PDEATHSIG = 1
ARG_START = 45
"""The index of arg_start among the fields of /proc/PID/stat that follow the process name."""
REQUEST_MAX = 1 << 17

libc = ctypes.CDLL(None, use_errno=True)


def checked(result: int) -> None:
    """Raise OSError if a call of the C library has failed."""
    if result != 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


def serve(channel: socket.socket) -> dict[str, Any]:
    """Answer requests until the tests close the channel. Only a child returns, with its request."""
    while True:
        message, streams, _, _ = socket.recv_fds(channel, REQUEST_MAX, 3)
        if not message:
            os._exit(0)
        request: dict[str, Any] = json.loads(message)
        if "reap" in request:
            channel.send(b"%d" % os.waitstatus_to_exitcode(os.waitpid(request["reap"], 0)[1]))
            continue
        set_up, closed_when_set_up = os.pipe()
        pid = os.fork()
        if pid == 0:
            for number, stream in enumerate(streams):
                os.dup2(stream, number)
            channel.close()
            become(request)
        for descriptor in (*streams, closed_when_set_up):
            os.close(descriptor)
        if pid:
            os.read(set_up, 1)
        os.close(set_up)
        if pid == 0:
            return request
        channel.send(b"%d" % pid)


def become(request: dict[str, Any]) -> None:
    """Give this process the namespaces, environment, command line and streams of the program."""
    checked(libc.prctl(PR_SET_PDEATHSIG, ctypes.c_ulong(signal.SIGKILL)))
    with open(f"/run/netns/{request['namespace']}") as namespace:
        checked(libc.setns(namespace.fileno(), CLONE_NEWNET))
    if request["run"]:
        checked(libc.unshare(CLONE_NEWNS))
        checked(libc.mount(b"none", b"/", None, ctypes.c_ulong(MS_REC | MS_PRIVATE), None))
        checked(libc.mount(os.fsencode(request["run"]), b"/run", None, ctypes.c_ulong(MS_BIND), None))
    os.environ.clear()
    os.environ.update(request["environment"])
    # Tools find a daemon and its configuration file through /proc/PID/cmdline.
    fields = Path("/proc/self/stat").read_text().rpartition(")")[2].split()
    start, end = map(int, fields[ARG_START : ARG_START + 2])
    line = b"\0".join(map(os.fsencode, request["command"]))
    ctypes.memmove(start, line[: end - start - 1].ljust(end - start, b"\0"), end - start)
    # The server's stream objects remember what kind of file they were opened on.
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        old = getattr(sys, name)
        buffering = 1 if old.line_buffering or old.write_through else -1
        new = os.fdopen(number, old.mode, buffering, old.encoding, old.errors, "\n", closefd=False)
        setattr(sys, name, new)
        setattr(sys, f"__{name}__", new)


def run(command: list[str]) -> None:
    """Run `python -m MODULE ...` or an installed script, as the interpreter would."""
    if command[1:2] == ["-m"]:
        sys.argv = command[2:]
        sys.modules.pop(command[2], None)
        runpy.run_module(command[2], run_name="__main__", alter_sys=True)
    else:
        sys.argv = command
        runpy.run_path(command[0], run_name="__main__")


if __name__ == "__main__":
    for module in sys.argv[3:]:
        importlib.import_module(module)
    gc.freeze()  # A collection in a child would otherwise copy every page that holds an object.
    run(serve(socket.socket(fileno=int(sys.argv[1])))["command"])
