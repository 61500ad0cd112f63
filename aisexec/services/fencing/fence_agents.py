"""The interface of the agents in the fence-agents package. See FenceAgentAPI.md in that package.

Agents read their options from standard input, one on each line. They ignore standard input if they get
command-line options, so options in command-line syntax are translated.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from aisexec.config.types.secret_names import SECRET_NAME
from aisexec_ipc.structure import NamedTuple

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

_SNMP: Final = (
    "apc_snmp", "cisco_mds", "eaton_snmp", "emerson", "ibmblade", "ifmib", "intelmodular", "ipdu", "lindypdu",
    "tripplite_snmp",
)  # fmt: skip
_CLOUDS: Final = ("aliyun", "aws", "aws_vpc_net")

OWN_SHORT: Final = {
    **{f"fence_{kind}": {"c": "community", "P": "snmp_priv_passwd"} for kind in _SNMP},
    **{f"fence_{kind}": {"a": "access_key", "s": "secret_key", "r": "region"} for kind in _CLOUDS},
    "fence_kdump": {"n": "nodename", "p": "ipport", "t": "timeout", "f": "family"},
}
"""The short options with a value that mean something else to some agents."""

WITHOUT_STATUS: Final = frozenset(
    {"fence_kdump", "fence_heuristics_ping", "fence_ovh", "fence_rcd_serial", "fence_sbd"}
)
"""The agents that cannot tell whether a node is off. The status of fence_sbd shows only that a message has
been written, and not that the node has had the time to obey it.
"""

WITHOUT_REBOOT: Final = frozenset({"fence_kdump"})
"""Those of WITHOUT_STATUS that have only the action `off`."""

WITHOUT_OFF: Final = frozenset({"fence_rcd_serial"})
"""Those of WITHOUT_STATUS that have only the action `reboot`."""

POISON_PILL: Final = frozenset({"fence_sbd"})
"""The agents that leave a message for the node, and wait until it must have obeyed. Their `off` does neither
if it finds a message. Their `reboot` with `method=cycle` always does both.
"""

HARD_RESET: Final = frozenset({"fence_gce"})
"""The agents whose `off` waits for a clean shutdown, and whose `reboot` by default waits for a hard reset."""

EARLY_SUCCESS: Final = frozenset({"earlyexit", "warntimeout"})
"""The options with which those agents report success although the reset is still pending."""

ALREADY_OFF: Final = "Success: Already OFF"
"""What agents print if `off` has done nothing, because their own status was "off"."""

UNFENCING: Final = frozenset({"fence_scsi", "fence_mpath"})
"""The agents that protect nothing until each node has run their action `on` for itself.

Other agents are recognised by their metadata, see `wants_unfencing`.
"""

FABRIC: Final = frozenset(
    {
        "fence_aws_vpc_net", "fence_brocade", "fence_cisco_mds", "fence_compute", "fence_evacuate",
        "fence_ifmib", "fence_sanbox2",
    }
)  # fmt: skip
"""The agents that disable a port of a switch, a virtual network or a cloud's use of the node, and leave the
node running.
"""

CRASH_DUMP: Final = frozenset({"fence_kdump"})
"""The agents that succeed only while a node is writing a crash dump, and so not after a power failure."""

HEURISTICS: Final = frozenset({"fence_heuristics_ping"})
"""The agents that only decide whether the rest of their level is tried, and do nothing to the node."""

LOGIN_OPTION: Final = re.compile(
    r"(?!.*[_-](?:script|file|path)$).*(?:pass|secret|token|community|(?:api|access)[_-]?key|[_-]kg$).*",
    re.IGNORECASE,
)
"""Matches the options that always take a value, and that select no device.

This is syntax: another pattern would change the meaning of existing files.
SECRET_NAME decides what is hidden.
"""

HIDDEN: Final = "***"

REPORTS_RUNNING_NODE_OFF: Final = "reports a running node as off; check the plug or address"

USAGE_HINT: Final = "for usage"
"""The end of the line with which agents follow up an error. Only the last line of their output is shown."""

INNER_TIMEOUTS: Final = frozenset({"power_timeout", "shell_timeout", "login_timeout"})
"""The options with which an agent gives up by itself, by default after 20, 3 and 5 seconds."""

WITHOUT_INNER_TIMEOUTS: Final = {"PCMK_service": "pacemaker-fenced"}
"""The environment in which agents turn those timeouts off, because their caller has one (lib/fencing.py.py).

Unlike the option `disable_timeout`, it is no error for an agent that does not know it.
"""

_AUTOMATIC_ON: Final = re.compile(r"""<action(?=[^>]*\sname=["']on["'])[^>]*\sautomatic=["'](?:1|true)["']""")


class Agent(NamedTuple):
    """A configured fence agent."""

    program: str
    options: dict[str, str]
    """The options for all nodes, excluding `action`."""
    action: str
    """The configured action. With `reboot`, the node is powered on again after it has been fenced."""


def agent_input(options: Mapping[str, str], node: str, action: str) -> str:
    """Return an agent's standard input for an action on a node."""
    given = {**options, "action": action, "nodename": options.get("nodename") or node}
    return "".join(f"{name}={value}\n" for name, value in given.items())


def cycles(kind: str, options: Mapping[str, str]) -> bool:
    """Return True if an agent's `reboot` is one command to the device, and not `off` followed by `on`."""
    return options.get("method", "cycle" if kind in HARD_RESET else "").lower() == "cycle"


def has_reliable_reset(kind: str, options: Mapping[str, str]) -> bool:
    """Return True if an agent's `reboot` is a hard reset that has happened when the agent succeeds."""
    return kind in HARD_RESET and cycles(kind, options) and EARLY_SUCCESS.isdisjoint(options)


def wants_unfencing(metadata: str) -> bool:
    """Return True if an agent's metadata asks for the action `on` before a node runs services."""
    return _AUTOMATIC_ON.search(metadata) is not None


def hide_secrets(output: str, options: Mapping[str, str]) -> str:
    """Return an agent's output without the values of secret options.

    Agents also quote the lines that they do not understand, and one of those may be a misspelt `password`,
    or the rest of a password with a space, which has become an option with the value 1.
    """
    for name, value in sorted(options.items(), key=lambda option: -len(option[1])):
        if value and SECRET_NAME.fullmatch(name):
            output = output.replace(value, HIDDEN)
        if value == "1":
            output = output.replace(f"'{name}=1'", f"'{HIDDEN}'")
        output = output.replace(f"{name}={value}", f"{name}={HIDDEN}")
    return output


def split_options(line: str, program: str = "") -> dict[str, str]:
    """Parse a line of options for an agent. Raise ValueError for open quotes."""
    import shlex  # imported late, because most clusters have no fencing

    return dict(read_options(shlex.split(line), program))


def read_agent(command: str) -> Agent | None:
    """Parse a fence command, or return None if it is not a fence_* agent. Raise ValueError for open quotes.
    """
    import shlex  # imported late, because most clusters have no fencing

    if not "".join(command.split()[:1]).rpartition("/")[2].startswith("fence_"):
        return None
    program, *words = shlex.split(command)
    options = dict(read_options(words, program))
    action = options.pop("action", "off")
    return Agent(program, options, action)


def read_options(words: Sequence[str], program: str = "") -> Iterator[tuple[str, str]]:
    """Yield the options in any of the forms `ip=192.0.2.1 lanplus=1`, `--ip=192.0.2.1` and `-a 192.0.2.1 -P`.
    """
    rest = list(words)
    short = SHORT | OWN_SHORT.get(program.rpartition("/")[2], {})
    while rest:
        word = rest.pop(0)
        name, has_value, value = word.lstrip("-").partition("=")
        if word.startswith("-") and not word.startswith("--"):
            name = word[1:2]
            value = word[2:]
            if name not in short and name in SHORT_ALONE and value[:1].isalpha():  # as in -vp PASSWORD
                rest.insert(0, f"-{value}")
                value = ""
            has_value = "" if name in short and not value else "="
            value = value or "1"
            name = short.get(name) or SHORT_ALONE.get(name, name)
        if not has_value:
            is_secret = word.startswith("-") and LOGIN_OPTION.fullmatch(name)  # it may look like an option
            is_next = rest and (is_secret or not (rest[0].startswith("-") or "=" in rest[0]))
            value = rest.pop(0) if is_next else "1"
        yield name.replace("-", "_"), value
