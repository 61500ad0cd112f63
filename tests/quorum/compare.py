"""Runs a script on aisexec's votequorum and on corosync-vqsim, and compares the results."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable
from pathlib import Path

from aisexec.config.effective import effective
from aisexec.config.load import load
from aisexec.config.machine import Machine
from aisexec.config.resolver import numeric_address
from aisexec.config.types.quorum import QuorumOptions
from tests.quorum.model import World
from tests.quorum.scripts import Script
from tests.quorum.vqsim import Vqsim, address, configuration
from tests.unit.config.support import Address

ORDERS = 60
"""The number of event orders to try before a vqsim transcript counts as a difference."""
SETTLED = 2.0
"""After this many seconds of model time, the state is final."""
ATTEMPTS = 3
"""A loaded machine can be too slow for a script's timers, so each attempt waits longer."""

Transcript = list[list[str]]
"""The state of all nodes after the start and after each command."""


def options_of(script: Script, directory: Path) -> Callable[[int], QuorumOptions]:
    """Return a function that gives each node's options, from the same configuration as vqsim reads."""
    path = directory / "judged.conf"
    path.write_text(configuration(script, directory / "state"))
    loaded = load(str(path), {})

    def of(nodeid: int) -> QuorumOptions:
        # As in vqsim, an unlisted node takes the place of the nodelist's first node.
        place = script.nodes.index(nodeid) if nodeid in script.nodes else 0
        interface = ipaddress.ip_interface(f"{address(place)}/24")
        card = Address("eth0", interface.ip, 24)
        machine = Machine("none", (card,), _resolve, lambda _: None, {"eth0": 1}.get)
        config = effective(loaded, machine)
        assert config is not None, [str(problem) for problem in loaded.errors]
        return config.quorum

    known = {nodeid: of(nodeid) for nodeid in script.nodes}
    return lambda nodeid: known.get(nodeid, known[script.nodes[0]])


def _resolve(name: str) -> list[ipaddress.IPv4Address | ipaddress.IPv6Address]:
    found = numeric_address(name)
    return [] if found is None else [found]


def ours(script: Script, options: Callable[[int], QuorumOptions], order: int) -> Transcript:
    """Return the transcript of aisexec's votequorum. `order` seeds the order of simultaneous events."""
    world = World(options, order)
    world.up(0, script.nodes)
    world.settle(SETTLED)
    transcript = [world.show()]
    for command in script.commands:
        world.run(command)
        world.settle(SETTLED)
        transcript.append(world.show())
    return transcript


def stock(script: Script, directory: Path, quiet_time: float) -> Transcript:
    """Return vqsim's transcript. Each state is read after that many seconds without output."""
    with Vqsim(script, directory) as vqsim:
        vqsim.settle(quiet_time)
        transcript = [vqsim.show()]
        for command in script.commands:
            vqsim.run(command)
            vqsim.settle(quiet_time)
            transcript.append(vqsim.show())
        return transcript


def disagreement(script: Script, directory: Path) -> str:
    """Return "" if both agree, and otherwise the script and the first state that differs."""
    options = options_of(script, directory)
    theirs: Transcript = []
    for attempt in range(1, ATTEMPTS + 1):
        theirs = stock(script, directory / f"run{attempt}", attempt**2 * (0.05 + script.settle_time))
        if any(ours(script, options, order) == theirs for order in range(ORDERS)):
            return ""
    return explain(script, ours(script, options, 0), theirs)


def explain(script: Script, mine: Transcript, theirs: Transcript) -> str:
    """Describe the first step at which the transcripts differ."""
    steps = ("start", *script.commands)
    lines = [f"seed {script.seed}: {script.feature}, nodes {script.nodes}, votes {dict(script.votes)}"]
    lines.append(f"quorum {dict(script.quorum)} device {dict(script.device)}")
    for step, (here, there) in zip(steps, zip(mine, theirs, strict=True), strict=True):
        lines.append(f"  {step}")
        if here != there:
            lines += ["    aisexec: " + line for line in here] + ["    corosync: " + line for line in there]
            break
    return "\n".join(lines)


