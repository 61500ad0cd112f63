"""Convert keepalived.conf. Each VRRP instance becomes a service with its virtual IPs."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Final

from .agents import time
from .pacemaker import seconds
from .reading import UnreadableError
from .services import Draft, Service, Step

_WORD: Final = re.compile(r""""[^"]*"|'[^']*'|[{}]|(?:\$\{\w+\}|[^\s{}"'])+""")
_FOR_SHELL: Final = re.compile(r"[|&;<>$`*?\[\]()~]")

UNREMARKABLE: Final = frozenset(
    {"state", "interface", "virtual_router_id", "priority", "advert_int", "authentication", "nopreempt",
     "preempt", "preempt_delay", "virtual_ipaddress", "virtual_ipaddress_excluded", "track_script",
     "track_process",
     "unicast_src_ip", "unicast_peer", "mcast_src_ip", "garp_master_delay", "garp_master_refresh", "debug",
     "garp_master_repeat", "garp_master_refresh_repeat", "dont_track_primary", "version", "smtp_alert",
     "native_ipv6", "accept", "strict_mode"}
)  # fmt: skip
"""Instance keywords that need no comment, because they are converted or aisexec does not need them."""


@dataclass(slots=True)
class Statement:
    """A configuration line and the statements in its block."""

    words: list[str]
    line: int
    children: list[Statement] = field(default_factory=list)

    def all(self, *words: str) -> Iterator[Statement]:
        """Yield the direct children that start with one of the keywords."""
        return (child for child in self.children if child.words[0] in words)

    def value(self, word: str, otherwise: str = "") -> str:
        """Return the arguments of the first child with this keyword, or `otherwise`."""
        found = next(self.all(word), None)
        return " ".join(found.words[1:]) if found else otherwise


def parse(text: str) -> Statement:
    """Parse keepalived.conf into a tree. Raise UnreadableError if it is invalid."""
    path = [Statement([""], 0)]
    for number, line in enumerate(text.split("\n"), start=1):
        if re.search(r"\{\{|\{%", line):
            what = "this is a template with unfilled placeholders"
            raise UnreadableError(number, what, "take the file from /etc/keepalived of a node")
        statement: Statement | None = None
        for word in _WORD.findall(line):
            if word[0] in "#!":
                break
            if word == "{":
                if statement is None and path[-1].children:
                    statement = path[-1].children[-1]
                if statement is None:
                    raise UnreadableError(number, "a block without a name", "write one before '{'")
                path.append(statement)
                statement = None
            elif word == "}":
                if len(path) == 1:
                    raise UnreadableError(
                        number, "unexpected '}'", "remove it, or open the block that it closes"
                    )
                path.pop()
                statement = None
            elif statement is None:
                statement = Statement([word.strip("\"'")], number)
                path[-1].children.append(statement)
            else:
                statement.words.append(word.strip('"'))
    if len(path) > 1:
        raise UnreadableError(path[-1].line, f"block {path[-1].words[0]!r} is not closed", "write '}'")
    return path[0]


def read_keepalived(text: str, title: str) -> Draft:
    """Convert keepalived.conf to a draft amf.conf. Raise UnreadableError if it is invalid."""
    root = parse(text)
    draft = Draft(title)
    scripts = {" ".join(one.words[1:]): one for one in root.all("vrrp_script", "vrrp_track_process")}
    names: dict[str, Service] = {}
    for instance in root.all("vrrp_instance"):
        called = " ".join(instance.words[1:])
        service = names[called] = Service(draft.free_name(called))
        if service.name != called:
            service.notes.append(f"renamed from {called}, which is not a valid service name")
        _fill(service, instance, scripts)
        draft.services.append(service)
    for group in root.all("vrrp_sync_group"):
        members = [word for block in group.all("group") for one in block.children for word in one.words]
        known = [names[member] for member in members if member in names]
        for service in known[1:]:
            service.beside = [known[0].name]
    _rest(root, draft)
    return draft


def _fill(service: Service, instance: Statement, scripts: dict[str, Statement]) -> None:
    by_device: dict[str, list[str]] = {}
    interface = instance.value("interface")
    for block in instance.all("virtual_ipaddress", "virtual_ipaddress_excluded"):
        for one in block.children:
            address, *rest = one.words
            device = rest[rest.index("dev") + 1] if "dev" in rest[:-1] else interface
            if "/" not in address:
                address += "/128" if ":" in address else "/32"
            by_device.setdefault(device.partition(":")[0], []).append(address)
    service.steps = [
        Step("address", " ".join([*found, device]).strip()) for device, found in by_device.items()
    ]
    if not service.steps:
        service.left_out = "it has no address"
        service.steps = [Step("address", "192.0.2.10/24")]
    priority, state = instance.value("priority", "100"), instance.value("state", "BACKUP")
    service.notes.append(
        f"this node had state {state}, priority {priority}; use nodes = ... to list nodes by preference"
    )
    _check(service, instance, scripts)
    for one in instance.children:
        word = one.words[0]
        if word.startswith("notify"):
            what = " ".join(one.words)
            service.notes.append(
                f"{what}: to run something with the address, add a step: unit = NAME.service"
            )
        elif word not in UNREMARKABLE:
            inner = "; ".join(" ".join(child.words) for child in one.children)
            service.notes.append(f"not converted: {' '.join(one.words)} {inner}".strip())


def _check(service: Service, instance: Statement, scripts: dict[str, Statement]) -> None:
    """Combine the tracked scripts and processes into one check, which succeeds only if all do."""
    found = []
    for used in (one for block in instance.all("track_script", "track_process") for one in block.children):
        script = scripts.get(used.words[0])
        if script is None or not _command(script):
            service.notes.append(f"{used.words[0]} is tracked, but defines no script or process")
            continue
        found.append(script)
        weight = used.words[-1] if "weight" in used.words else script.value("weight", "0")
        if weight != "0":
            service.notes.append(
                f"{used.words[0]} changed the priority by {weight}; now the address moves to a node where"
                " the check succeeds"
            )
    if not found:
        return
    commands = [_command(script) for script in found]
    command = " && ".join(commands)
    if len(commands) > 1 or _FOR_SHELL.search(command):
        quote = "'" if "'" not in command else '"'
        command = f"/bin/sh -c {quote}{command}{quote}"
    lines = service.steps[-1].lines
    lines["check"] = command
    lines["every"] = time(min(seconds(script.value("interval")) or 1 for script in found))


def _command(script: Statement) -> str:
    """Return the command of a tracked script, or a pgrep command for a tracked process."""
    process = script.value("process").partition(" ")[0]
    return f"/usr/bin/pgrep -x {process.rpartition('/')[2][:15]}" if process else script.value("script")


def _rest(root: Statement, draft: Draft) -> None:
    if draft.services:
        draft.notes.append(
            "virtual_router_id, advert_int, authentication, unicast_peer: not needed, corosync.conf lists"
            " the nodes"
        )
    if any(root.all("vrrp_sync_group")):
        draft.notes.append("a vrrp_sync_group becomes services that are colocated using 'with'")
    for one in root.children:
        word, text = one.words[0], " ".join(one.words)
        if word.startswith(("include", "@", "$")):
            draft.notes.append(f"line {one.line} was ignored: {text}")
        elif word in ("virtual_server", "virtual_server_group"):
            draft.notes.append(
                f"{text}: kernel load balancing is not supported; keepalived can keep doing it, run as a unit"
            )
        elif word == "global_defs" and any(one.all("notification_email")):
            draft.notes.append(
                "notification_email: use the system log or the exporter's metrics instead"
            )
        elif word not in (
            "global_defs",
            "vrrp_instance",
            "vrrp_script",
            "vrrp_sync_group",
            "vrrp_track_process",
        ):
            draft.notes.append(f"not converted: {text}")
