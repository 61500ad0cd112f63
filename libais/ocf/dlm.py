"""The resource agent ocf:aisexec:dlm, which runs dlm_controld. See docs/operating/gfs2.md.

The kernel keeps its lockspaces when dlm_controld exits, and only a reboot removes them then. The resource
therefore counts as stopped only if there is neither a process nor a lockspace.
"""

from __future__ import annotations

import fcntl
import os
import re
import signal
import struct
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Sequence, Set
from contextlib import suppress
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    from libais.amf_admin import Row

SUCCESS, FAILED, UNIMPLEMENTED, NOT_INSTALLED, NOT_RUNNING = 0, 1, 3, 5, 7

LOCKSPACES = "/sys/kernel/dlm"
CONFIGFS = "/sys/kernel/config"
PID_FILE = "/run/dlm_controld/dlm_controld.pid"
OOM_SCORE = "/proc/self/oom_score_adj"

DAEMON: Final = ("dlm_controld", "--enable_fencing=1", "--enable_startup_fencing=0")
"""Startup fencing would power off every node that does not run DLM. `missing_nodes` does its job."""

POLL_INTERVAL: Final = 0.5
PID_TIMEOUT: Final = 10.0
"""Seconds for dlm_controld to lock its pid file, which it does after it has detached."""
WAITING_SHARE: Final = 0.75
"""The part of an action's timeout that is spent waiting. The rest is left for cleaning up and reporting."""

_EXITED: Final = "dlm_controld has exited; see the system log"
_FLOCK: Final = struct.Struct("hhqqi4x")

METADATA: Final = """\
<?xml version="1.0"?>
<resource-agent name="dlm" version="1.0">
<version>1.1</version>
<shortdesc lang="en">Runs dlm_controld with aisexec's fencing</shortdesc>
<parameters/>
<actions>
<action name="start" timeout="120s"/>
<action name="stop" timeout="30s"/>
<action name="monitor" timeout="30s" interval="10s"/>
<action name="meta-data" timeout="10s"/>
</actions>
</resource-agent>"""


class AgentError(Exception):
    """An action has failed, for the reason in the message."""


def daemon_pid() -> int:
    """Return the pid of dlm_controld, or 0. The lock on its pid file cannot be stale, unlike the content."""
    try:
        with open(PID_FILE, "rb") as file:
            answer = fcntl.fcntl(file, fcntl.F_GETLK, _FLOCK.pack(fcntl.F_RDLCK, os.SEEK_SET, 0, 0, 0))
    except FileNotFoundError:
        return 0
    kind, *_, pid = _FLOCK.unpack(answer)
    return 0 if kind == fcntl.F_UNLCK else int(pid)


def lockspaces() -> str:
    """Return the names of the kernel's lockspaces, or an empty string."""
    try:
        return ", ".join(sorted(os.listdir(LOCKSPACES)))
    except FileNotFoundError:
        return ""


def is_running() -> bool:
    """Return True if dlm_controld runs. Raises AgentError if it has left lockspaces behind."""
    if daemon_pid():
        return True
    if names := lockspaces():
        raise AgentError(f"dlm_controld has exited and left lockspaces behind ({names}); reboot this node")
    return False


def group_members(status: str) -> set[int]:
    """Return the members that `dlm_tool status` lists, or none until they know of all pending fencing."""
    if not re.search(r"^daemon now \d+ fence_pid \d+ *$", status, re.M):
        return set()
    return {int(nodeid) for nodeid in re.findall(r"^node (\d+) M ", status, re.M)}


def missing_nodes(rows: Iterable[Row], component: str, members: Set[int]) -> list[str]:
    """Return the nodes that may run the component's service, but are not in dlm_controld's group.

    Such a node may have a file system mounted, and a new dlm_controld would not wait for it to be fenced.
    """
    from libais.amf_admin import Entity, HaState

    service, names, assigned = component.rpartition(",")[2], {}, set()
    for row in rows:
        if row.entity is Entity.NODE:
            names[row.nodeid] = row.label
        elif row.entity is Entity.ASSIGNMENT and row.role != HaState.STANDBY:
            assigned |= {row.nodeid} if row.name.rpartition(",")[2] == service else set()
    return [names.get(nodeid, str(nodeid)) for nodeid in sorted(assigned - members)]


def _status_rows() -> list[Row]:
    from libais import CsException, amf_admin  # imported late, because a monitor should be cheap

    try:
        with amf_admin.Handle(retry_for=10.0) as amf:
            return amf.entities()
    except CsException as error:
        raise AgentError(f"cannot ask the cluster daemon where DLM runs: {error}") from None


def _obstacle_to_start() -> str:
    """Return why no lockspace may be joined yet, or an empty string."""
    # A node that is assigned the service after this query makes the same check itself.
    rows = _status_rows()
    if not daemon_pid():
        raise AgentError(_EXITED)
    status = subprocess.run(("dlm_tool", "status"), capture_output=True, text=True, check=False).stdout
    if not (members := group_members(status)):
        return "dlm_controld waits for quorum, or for a node to be fenced; see dlm_tool status"
    missing = ", ".join(missing_nodes(rows, os.environ.get("SA_AMF_COMPONENT_NAME", ""), members))
    return missing and f"{missing} may still use DLM, and has neither joined nor been fenced"


def _obstacle_to_stop() -> str:
    """Ask dlm_controld to exit if that is safe. Return why it has not exited yet, or an empty string."""
    if not is_running():
        return ""
    # A signal that finds dlm_controld busy makes it exit in spite of its lockspaces.
    if names := lockspaces():
        return f"lockspaces are still in use ({names}); stop what uses them"
    if pid := daemon_pid():
        with suppress(ProcessLookupError):
            os.kill(pid, signal.SIGTERM)
    return "dlm_controld does not exit"


def _run(*command: str) -> None:
    done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    if done.returncode:
        raise AgentError(f"{command[0]} exited with status {done.returncode}: {done.stderr.strip()}")


def _wait(obstacle: Callable[[], str], deadline: float) -> None:
    while reason := obstacle():
        if time.monotonic() >= deadline:
            raise AgentError(reason)
        time.sleep(POLL_INTERVAL)


def start(timeout: float) -> None:
    """Start dlm_controld, and wait until it is safe to join lockspaces."""
    began = time.monotonic()
    if not is_running():
        if not os.path.isdir(LOCKSPACES):
            _run("modprobe", "dlm")
        if not os.path.isdir(f"{CONFIGFS}/dlm"):
            _run("mount", "-t", "configfs", "configfs", CONFIGFS)
        # Losing dlm_controld to the OOM killer would get the node fenced. It inherits this setting.
        with suppress(OSError), open(OOM_SCORE, "w") as file:
            file.write("-1000")
        _run(*DAEMON)
        _wait(lambda: "" if daemon_pid() else _EXITED, time.monotonic() + min(PID_TIMEOUT, timeout / 2))
    try:
        _wait(_obstacle_to_start, began + WAITING_SHARE * timeout)
    except AgentError:
        # The guard kills what a failed start leaves behind, and the other nodes would take that for a crash.
        with suppress(AgentError):
            _wait(_obstacle_to_stop, began + (1 + WAITING_SHARE) / 2 * timeout)
        raise


def stop(timeout: float) -> None:
    """Stop dlm_controld once all lockspaces have been left."""
    _wait(_obstacle_to_stop, time.monotonic() + WAITING_SHARE * timeout)


def main(arguments: Sequence[str]) -> int:
    """Run an action, and return its OCF exit status."""
    timeout = int(os.environ.get("OCF_RESKEY_CRM_meta_timeout") or 30_000) / 1000  # noqa: SIM112
    try:
        match arguments:
            case ["start"]:
                start(timeout)
            case ["stop"]:
                stop(timeout)
            case ["monitor"]:
                return SUCCESS if is_running() else NOT_RUNNING
            case ["meta-data"]:
                print(METADATA)
            case _:
                print("usage: aisexec-dlm start|stop|monitor|meta-data", file=sys.stderr)
                return UNIMPLEMENTED
    except FileNotFoundError as error:
        print(f"ocf-exit-reason:{error.filename} is not installed", file=sys.stderr)
        return NOT_INSTALLED
    except (AgentError, OSError) as error:
        print(f"ocf-exit-reason:{error}", file=sys.stderr)
        return FAILED
    return SUCCESS
