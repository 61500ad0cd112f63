"""The interface of the agents in the fence-agents package. See FenceAgentAPI.md in that package.

Agents read their options from standard input, one on each line. They ignore standard input if they get
command-line options, so options in command-line syntax are translated.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final, NamedTuple

IS_ON: Final = 0
IS_OFF: Final = 2
"""IS_ON and IS_OFF are the exit statuses of the `status` action."""

SHORT: Final = {
    "a": "ip", "u": "ipport", "l": "username", "p": "password", "S": "password_script", "n": "plug",
    "o": "action", "k": "identity_file", "c": "command_prompt", "m": "method", "s": "switch", "A": "auth",
    "L": "privlvl", "d": "snmp_version", "C": "separator", "D": "debug_file",
}  # fmt: skip
"""The short options that take a value in most agents, with their long names."""

SHORT_ALONE: Final = {"P": "lanplus", "x": "ssh", "z": "ssl", "t": "notls", "v": "verbose", "q": "quiet"}

WITHOUT_STATUS: Final = frozenset(
    {"fence_kdump", "fence_heuristics_ping", "fence_ovh", "fence_rcd_serial", "fence_sbd"}
)
"""The agents that cannot tell whether a node is off. The status of fence_sbd shows only that a message has
been written, and not that the node has had the time to obey it.
"""

WITHOUT_REBOOT: Final = frozenset({"fence_kdump"})
"""Those of WITHOUT_STATUS that have only the action `off`."""

UNFENCING: Final = frozenset({"fence_scsi", "fence_mpath"})
"""The agents that protect nothing until each node has run their action `on` for itself."""

FABRIC: Final = frozenset(
    {"fence_aws_vpc_net", "fence_brocade", "fence_cisco_mds", "fence_ifmib", "fence_sanbox2"}
)
"""The agents that disable a port of a switch or a virtual network, and leave the node running."""

CRASH_DUMP: Final = frozenset({"fence_kdump"})
"""The agents that succeed only while a node is writing a crash dump, and so not after a power failure."""

HEURISTICS: Final = frozenset({"fence_heuristics_ping"})
"""The agents that only decide whether the rest of their level is tried, and do nothing to the node."""

SECRET_OPTION: Final = re.compile(
    r"(?!.*_(?:script|file|path)$).*(?:pass|secret|token|community|api_?key|access_key).*", re.IGNORECASE
)
"""Matches the names of the options whose values are secret."""

HIDDEN: Final = "***"

REPORTS_RUNNING_NODE_OFF: Final = "reports a running node as off; check the plug or address"

USAGE_HINT: Final = "for usage"
"""The end of the line with which agents follow up an error. Only the last line of their output is shown."""


class Agent(NamedTuple):
    """A configured fence agent."""

    program: str
    options: dict[str, str]
    """The options for all nodes, excluding `action`."""
    action: str
    """The configured action. With `reboot`, the node is powered on again after it has been fenced."""


def agent_input(options: Mapping[str, str], node: str, action: str) -> str:
    """Return an agent's standard input for an action on a node."""
    given = {**options, "action": action, "nodename": node}
    return "".join(f"{name}={value}\n" for name, value in given.items())


def hide_secrets(output: str, options: Mapping[str, str]) -> str:
    """Return an agent's output without the values of secret options.

    Agents also quote the lines that they do not understand, and one of those may be a misspelt `password`.
    """
    for name, value in sorted(options.items(), key=lambda option: -len(option[1])):
        if value and SECRET_OPTION.fullmatch(name):
            output = output.replace(value, HIDDEN)
        output = output.replace(f"{name}={value}", f"{name}={HIDDEN}")
    return output


def split_options(line: str) -> dict[str, str]:
    """Parse a line of options. Raise ValueError for open quotes."""
    import shlex  # imported late, because most clusters have no fencing

    return dict(read_options(shlex.split(line)))


def read_agent(command: str) -> Agent | None:
    """Parse a fence command, or return None if it is not a fence_* agent. Raise ValueError for open quotes.
    """
    import shlex  # imported late, because most clusters have no fencing

    if not "".join(command.split()[:1]).rpartition("/")[2].startswith("fence_"):
        return None
    program, *words = shlex.split(command)
    options = dict(read_options(words))
    action = options.pop("action", "off")
    return Agent(program, options, action)


def read_options(words: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield the options in any of the forms `ip=192.0.2.1 lanplus=1`, `--ip=192.0.2.1` and `-a 192.0.2.1 -P`.
    """
    rest = list(words)
    while rest:
        word = rest.pop(0)
        name, has_value, value = word.lstrip("-").partition("=")
        if word.startswith("-") and not word.startswith("--"):
            name, value = word[1:2], word[2:]
            has_value = "" if name in SHORT and not value else "="
            value = value or "1"
            name = SHORT.get(name) or SHORT_ALONE.get(name, name)
        if not has_value:
            value = rest.pop(0) if rest and not rest[0].startswith("-") and "=" not in rest[0] else "1"
        yield name.replace("-", "_"), value
