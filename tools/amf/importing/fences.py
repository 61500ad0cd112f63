"""Convert Pacemaker fence devices to lines for corosync.conf."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from typing import Final

from .pacemaker import Resource, seconds

OLD_NAMES: Final = {"ipaddr": "ip", "login": "username", "passwd": "password", "port": "plug",
                    "passwd_script": "password_script"}  # fmt: skip
"""The current name of each option that was renamed in fence-agents 4.5."""
SECRET: Final = re.compile(r"(?!.*_script$).*(?:passw|secret|token|community).*")
"""Matches options with secret values, which are replaced by placeholders."""
NEEDLESS: Final = ("action", "method", "nodename", "delay")


def corosync_lines(devices: Sequence[Resource], nodes: Sequence[str]) -> Iterator[str]:
    """Yield corosync.conf lines: options shared by all devices go in section amf, the rest on each node."""
    agents = list(dict.fromkeys(one.agent for one in devices if one.agent.startswith("stonith:fence_")))
    for one in devices:
        if one.agent not in agents[:1]:
            yield f"Fence device {one.name}, {one.agent.partition(':')[2]}, was not converted" + (
                ": all nodes must use the same fence agent" if agents else
                ": only agents from fence-agents are supported"
            )  # fmt: skip
    used = [one for one in devices if one.agent in agents[:1]]
    if not used:
        return
    per_node = {node: options for one in used for node, options in _options(one, nodes)}
    shared = dict(set.intersection(*(set(options.items()) for options in per_node.values())))
    first = next(iter(per_node.values()))
    shared = {name: value for name, value in first.items() if name in shared}
    yield "Fence devices, for corosync.conf:"
    if any(SECRET.fullmatch(name) for options in per_node.values() for name in options):
        yield "fill in the passwords, and make the file readable only by root."
    yield "    amf {"
    yield f"        fence: {agents[0].partition(':')[2]} {_words(shared)}".rstrip()
    delays = [seconds(one.params[name]) for one in used for name in ("pcmk_delay_max", "pcmk_delay_base")
              if name in one.params]  # fmt: skip
    if any(delays):
        yield f"        fence_delay: {max(filter(None, delays)):g}"
    yield "    }"
    yield "    nodelist {"
    for node, options in per_node.items():
        own = {name: value for name, value in options.items() if name not in shared}
        yield "        node {"
        yield f"            name: {node}"
        yield f"            fence: {_words(own or {'plug': node})}"
        yield "        }"
    yield "    }"


def _words(options: dict[str, str]) -> str:
    return " ".join(
        f"{name}={name.upper() if SECRET.fullmatch(name) else shlex.quote(value)}"
        for name, value in options.items()
    )


def _options(device: Resource, nodes: Sequence[str]) -> Iterator[tuple[str, dict[str, str]]]:
    """Yield (node, agent options) for each node that the device can fence."""
    options = {
        OLD_NAMES.get(name, name): value
        for name, value in device.params.items()
        if not name.startswith("pcmk_") and name not in NEEDLESS
    }
    outlets = dict(
        word.partition(":")[::2] for word in device.params.get("pcmk_host_map", "").replace(";", " ").split()
    )
    listed = device.params.get("pcmk_host_list", "").replace(",", " ").split()
    for node in listed or list(outlets) or nodes or ["NODE"]:
        plug = {"plug": outlets[node]} if node in outlets else {}
        yield node, options | plug
