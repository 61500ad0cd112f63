"""Test the fence devices from this machine, without switching anything. The daemon need not run."""

from __future__ import annotations

import os
import signal
import subprocess
import time
from collections.abc import Collection, Iterable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from enum import Enum
from typing import Final, NamedTuple

from aisexec.services.base.programs import Ran, describe_exit
from aisexec.services.fencing.fence_agents import HIDDEN, IS_OFF, IS_ON, REPORTS_RUNNING_NODE_OFF
from aisexec.services.fencing.fence_topology import Device, Target, Topology
from aisexec_guard.environment import AGENT_VARIABLES, inherited, proxy_secrets

PARALLEL_MAX: Final = 8
"""The most devices that are asked at once. Each is asked about one node at a time: many allow one login."""


class Outcome(Enum):
    """What a test has shown."""

    ON = "on"
    OFF = "off"
    READY = "ready"
    """The agent has no status, and its action `monitor` has succeeded."""
    UNTESTED = "untested"
    """A custom command can only switch a node off."""
    NO_DEVICE = "no device"
    FAILED = "failed"


class DeviceTest(NamedTuple):
    """The result for one node and one device. It contains no secrets."""

    node: str
    level: int
    """The position of the device's level, from 1, or 0 if the node has none."""
    device: str
    outcome: Outcome
    detail: str = ""
    seconds: float | None = None
    """How long the agent took to answer or to fail, or None if there is no agent to ask."""

    def as_json(self) -> dict[str, object]:
        return self._asdict() | {"outcome": self.outcome.value}


def check_devices(
    topology: Topology, targets: Iterable[Target], running: Collection[str] = ()
) -> list[DeviceTest]:
    """Ask every device about each of its nodes. A device fails if it reports one of `running` as off.

    Raise ValueError if the topology is invalid.
    """
    places: list[tuple[Target, int, Device | None]] = []
    by_name: dict[str, dict[str, Device]] = {}
    for target in targets:
        levels = topology.levels(target)
        places += [] if levels else [(target, 0, None)]
        for number, level in enumerate(levels, start=1):
            for one in level:
                places.append((target, number, one))
                by_name.setdefault(one.name, {})[target.name] = one

    def ask_about_all(devices: dict[str, Device]) -> dict[str, tuple[Outcome, str, float | None]]:
        return {node: _ask(device, is_running=node in running) for node, device in devices.items()}

    with ThreadPoolExecutor(PARALLEL_MAX) as pool:
        answers = dict(zip(by_name, pool.map(ask_about_all, by_name.values()), strict=True))
    return [
        DeviceTest(target.name, 0, "", Outcome.NO_DEVICE, "this node cannot be fenced")
        if device is None
        else DeviceTest(target.name, number, device.label, *answers[device.name][target.name])
        for target, number, device in places
    ]


def _ask(device: Device, *, is_running: bool) -> tuple[Outcome, str, float | None]:
    if not device.test_action:
        return Outcome.UNTESTED, "a custom command cannot be tested without fencing the node", None
    began = time.monotonic()
    outcome, detail = _ask_agent(device, is_running=is_running)
    return outcome, detail, round(time.monotonic() - began, 3)


def _ask_agent(device: Device, *, is_running: bool) -> tuple[Outcome, str]:
    try:
        result = _run(device, device.test_action)
    except OSError as error:
        return Outcome.FAILED, f"cannot run it: {error.strerror}"
    except subprocess.TimeoutExpired:
        return Outcome.FAILED, f"timed out after {device.timeout:g} s"
    if result.status == IS_ON:
        return Outcome.ON if device.has_status else Outcome.READY, ""
    if result.status != IS_OFF or not device.has_status:
        return Outcome.FAILED, describe_exit(result)
    if is_running and device.unfences:
        return Outcome.FAILED, "the node is a member, but is not unfenced; see its log"
    if is_running:
        return Outcome.FAILED, f"it {REPORTS_RUNNING_NODE_OFF}"
    return Outcome.OFF, ""


def _run(device: Device, action: str) -> Ran:
    command = device.command(action)
    environment = inherited(AGENT_VARIABLES)
    with subprocess.Popen(
        command.argv,
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        cwd=command.directory,
        env={**environment, **command.env},
        start_new_session=True,
    ) as process:
        try:
            output, _ = process.communicate(command.input.encode(), device.timeout)
        except subprocess.TimeoutExpired:
            with suppress(ProcessLookupError):
                os.killpg(process.pid, signal.SIGKILL)
            raise
    text = output.decode("utf-8", "replace")
    for secret in proxy_secrets(environment):
        text = text.replace(secret, HIDDEN)
    return Ran(0, process.returncode, False, device.clean_output(text))
