"""The program that finds or stops the running containers of an inactive systemd unit.

Its arguments are `find` or `stop`, the unit, and the other services' units that have containers. It prints
the names of the containers that it has found, or why it has failed. It calls an engine only while that
engine's unit is active, because a call would otherwise start the engine through its socket. podman has no
daemon, and is called once its unit has run. An earlier call could create a store below an unmounted disk.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from typing import Final

from aisexec.config.containers import is_claimed, is_owned, read_claims
from aisexec.config.types.container_claims import CLAIM_PROPERTIES, RESTARTING_UNITS, Claim
from aisexec_guard.core.unit_members import STOPPED_STATES, Properties, parse_properties
from aisexec_ipc.structure import NamedTuple

ENGINE_WAIT: Final = 20.0
"""The seconds for which an engine that is starting is awaited. It starts containers before it is active."""
POLL_INTERVAL: Final = 0.25

_STARTED_AT: Final = "InactiveExitTimestampMonotonic"
"""It is 0 for a unit that has not started since the boot."""

_LOCAL_ENGINE: Final = {"DOCKER_HOST": "unix:///var/run/docker.sock"}
"""This outranks root's current context, which may be another node's engine."""


class Container(NamedTuple):
    """A container as its engine shows it."""

    id: str
    name: str
    labels: Mapping[str, str]


class CommandError(Exception):
    """A command has failed. The text is the last line of its error output."""


def _run(*argv: str, may_fail: bool = False) -> str:
    env = {"PATH": os.environ.get("PATH", os.defpath), **_LOCAL_ENGINE}
    done = subprocess.run(argv, env=env, capture_output=True, text=True, errors="replace", check=False)
    if done.returncode and not may_fail:
        raise CommandError(done.stderr.strip().rpartition("\n")[2] or f"{argv[0]} {argv[1]} has failed")
    return done.stdout


def _show(properties: Sequence[str], *units: str) -> str:
    return _run("systemctl", "show", f"--property={','.join(properties)}", "--", *units)


def _states(*units: str) -> list[Properties]:
    return parse_properties(_show(("ActiveState", "Job", _STARTED_AT), *units))


def _has_job(unit: Properties) -> bool:
    return unit.get("Job", "") not in ("", "0")


def _may_ask(engine: str, deadline: float) -> bool:
    """Wait while an engine is starting, and return True if a call of its client starts nothing."""
    while any(map(_has_job, units := _states(*RESTARTING_UNITS[engine]))) and time.monotonic() < deadline:
        time.sleep(POLL_INTERVAL)
    if engine == "podman":  # the containers outlive a unit that has failed to start one of them
        return any(unit.get(_STARTED_AT, "0") != "0" for unit in units)
    return any(unit["ActiveState"] == "active" and not _has_job(unit) for unit in units)


def _is_inactive(unit: Properties) -> bool:
    return unit["ActiveState"] in STOPPED_STATES and not _has_job(unit)


def _running(client: str) -> list[Container]:
    """Return the containers that an engine runs or is restarting."""
    ids = _run(client, "ps", "--quiet", "--no-trunc").split()
    # The client fails if a container has gone meanwhile, but still prints the others.
    shown = json.loads(_run(client, "container", "inspect", *ids, may_fail=True)) if ids else []
    return [Container(one["Id"], one["Name"].lstrip("/"), one["Config"].get("Labels") or {}) for one in shown]


def _matching(
    containers: Sequence[Container],
    claims: Sequence[Claim],
    matches: Callable[[Claim, str, Mapping[str, str]], bool],
) -> list[Container]:
    return [one for one in containers if any(matches(claim, one.name, one.labels) for claim in claims)]


def _not_in_use(containers: list[Container], units: Sequence[str]) -> list[Container]:
    """Leave out the containers of those units that are active. Two units can share a Compose project."""
    for unit, state in zip(units, _states(*units), strict=True):
        if not _is_inactive(state):
            used = _matching(containers, read_claims(_show(CLAIM_PROPERTIES, unit)), is_claimed)
            containers = [one for one in containers if one not in used]
    return containers


def sweep(unit: str, others: Sequence[str], *, stops: bool) -> list[str]:
    """Return the names of a unit's running containers that no active unit uses. Stop them if `stops`."""
    claims = [claim for claim in read_claims(_show(CLAIM_PROPERTIES, unit)) if claim.is_exact]
    # The daemon has decided on a stop just now, and a maintenance may begin at any time.
    deadline = time.monotonic() + (0.0 if stops else ENGINE_WAIT)
    names: list[str] = []
    for client in dict.fromkeys(claim.client for claim in claims):
        own = [claim for claim in claims if claim.client == client]
        found = _matching(_running(client), own, is_owned) if _may_ask(own[0].engine, deadline) else []
        found = found and _not_in_use(found, [unit, *others])
        if found and stops:
            _run(client, "stop", *(container.id for container in found))
        names += (container.name for container in found)
    return sorted(names)


def main() -> None:
    """Follow the command line."""
    verb, unit, *others = sys.argv[1:]
    try:
        print(*sweep(unit, others, stops=verb == "stop"))
    except (CommandError, OSError, ValueError, LookupError) as error:
        sys.exit(str(error))
