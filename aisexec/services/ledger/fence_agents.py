"""The interface of the agents in the fence-agents package. See FenceAgentAPI.md in that package.

Agents read their options from standard input, one on each line. They ignore standard input if they get
command-line options, so options in command-line syntax are translated.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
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

class Agent(NamedTuple):
    """A configured fence agent."""

    program: str
    options: dict[str, str]
    """The options for all nodes, excluding `action`."""
    action: str
    """The configured action. With `reboot`, the node is powered on again after it has been fenced."""

    def input(self, node: str, own: str, action: str) -> str:
        """Return the standard input for an action on a node. `own` holds that node's options from the
        nodelist.
        """
        import shlex  # imported late, because most clusters have no fencing

        options = {**self.options, **dict(read_options(shlex.split(own)))}
        options |= {"action": action, "nodename": node}
        return "".join(f"{name}={value}\n" for name, value in options.items())


def read_agent(command: str) -> Agent | None:
    """Parse a fence command, or return None if it is not a fence_* agent. Raise ValueError for open quotes.
    """
    import shlex  # imported late, because most clusters have no fencing

    if not command.partition(" ")[0].rpartition("/")[2].startswith("fence_"):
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
