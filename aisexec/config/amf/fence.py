"""Validate the fence command and each node's fence options, so that mistakes show before a node is lost."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Final

from aisexec.config.amf.parameters import Parameter, read_parameters
from aisexec.config.machine import Machine
from aisexec.config.problems import Problems
from aisexec.config.schema import Values
from aisexec.services.ledger.fence_agents import Agent, read_agent, read_options

GIVEN: Final = {"action", "nodename"}
"""Options that the daemon always passes to a fence agent."""


def check_fence(root: Values, machine: Machine, problems: Problems) -> None:
    """Check amf.fence and the nodes' options. Missing programs only give warnings, as other nodes may have
    them.
    """
    section = root.one("amf")
    command = section.value("fence")
    if not command:
        return
    where = section.where_of("fence")
    program = command.split()[0]
    if problem := machine.command_problem(program):
        problems.warning(where, f"fence: {problem}", "install it, or lost nodes cannot be fenced")
    try:
        agent = read_agent(command)
    except ValueError as error:
        problems.error(where, f"fence: {error}", "close the quotes")
        return
    if agent is None:
        return
    described: Mapping[str, Parameter] = {}
    try:
        described = {} if problem else read_parameters(machine.describe_agent(program))
    except ValueError as error:
        text = f"cannot read the metadata of {program}: {error}"
        problems.warning(where, text, f"run '{program} -o metadata' to see why")
    for node in root.one("nodelist").all("node"):
        own = node.value("fence")
        name = node.value("name") or node.value("ring0_addr")
        if not own:
            text = f"node {name} has no fence options, so {program} cannot fence it"
            problems.warning(node.where, text, "write 'fence: ip=ADDRESS' or 'fence: plug=NAME' here")
            continue
        for what, write in _mistakes(agent, own, described):
            problems.warning(node.where_of("fence"), f"{program} {what} (node {name})", write)


def _mistakes(agent: Agent, own: str, described: Mapping[str, Parameter]) -> Iterator[tuple[str, str]]:
    """Yield (problem, fix) for each mistake in one node's fence options."""
    import shlex  # imported late because most clusters have no fence command

    try:
        options = {**agent.options, **dict(read_options(shlex.split(own)))}
    except ValueError as error:
        yield f"options cannot be parsed: {error}", "close the quotes"
        return
    for name in options if described else ():
        if name not in described:
            yield f"has no option {name!r}", f"see {agent.program} -h"
    for name, parameter in described.items():
        if parameter.required and not {name, parameter.formerly} & (options.keys() | GIVEN):
            yield f"needs option {name!r}", f"write '{name}=...'"
