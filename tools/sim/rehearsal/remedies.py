"""Proposes configuration changes for a finding, simplest first. The rehearsal then tests them."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from typing import Final

from aisexec.config.amf.grammar import Block, Item
from aisexec.config.grammar import Section
from aisexec.config.load import Loaded
from aisexec.config.schema import Values
from aisexec_tools.sim.rehearsal.edits import Edit, indentation, last_line
from aisexec_tools.sim.rehearsal.failures import SLOW_START
from aisexec_tools.sim.rehearsal.files import Files
from aisexec_tools.sim.rehearsal.findings import Finding, Problem, Remedy
from aisexec_tools.sim.rehearsal.fixture import Cause
from aisexec_tools.sim.rehearsal.model import ClusterModel

START_TIME: Final = f"{3 * SLOW_START:.0f}s"
TOKEN: Final = 3000
"""corosync's default token timeout in milliseconds."""
STEPS: Final = ("run", "unit", "agent", "mount", "address")
CABLES: Final = {"network", "switch", "uplink", "cable"}
"""The kinds of network failure."""

DEVICE: Final = """\
device {{
    model: net
    votes: {votes}
    timeout: 5000
    net {{
        host: HOST
        algorithm: {algorithm}
    }}
}}"""

TO_FENCE: Final = "ADDRESS is each node's management controller; other agents: docs/operating/fencing.md"
TO_DEVICE: Final = "needs corosync-qnetd on a host outside the cluster, and corosync-qdevice on the nodes"
TO_WATCHDOG: Final = "needs a watchdog device on each node: docs/operating/fencing.md"
TO_LINK: Final = "needs addresses in a second network, with its own cables and switch"


class Remedies:
    """Generates remedies for one pair of configuration files."""

    def __init__(self, files: Files, loaded: Loaded, model: ClusterModel) -> None:
        self._files = files
        self._root = loaded.root
        self._values = loaded.values
        self._amf = loaded.amf
        self._model = model

    def against(self, finding: Finding) -> Iterator[Remedy]:
        """Yield all remedies that might fix the finding."""
        if finding.problem is Problem.RESET:
            yield from self._faster_token(finding)
        elif finding.problem is Problem.TWICE:
            yield from self._against_two(finding)
        elif finding.problem is Problem.SEPARATED:
            yield from self._together(finding)
        elif finding.cause is not None:
            yield from _BY_CAUSE[finding.cause](self, finding)

    # Quorum and fencing.

    def _quorum(self, finding: Finding) -> Iterator[Remedy]:
        kinds = {failure.kind for scenario in finding.scenarios for failure in scenario.failures}
        if kinds & CABLES:
            yield from self._link(finding)
        expected = self._item("quorum", "expected_votes")
        if expected:
            yield Remedy((Edit(expected, "", replaces=True),), "the votes in the nodelist are used instead")
        yield from self._device(finding)
        if not kinds & CABLES:
            edits = self._in_section("quorum", "last_man_standing: 1\nwait_for_all: 1")
            note = "helps only if nodes fail one at a time"
            if fence := next(self._fence(finding), None):  # with this setting, no lease allows a takeover
                edits, note = (*edits, *fence.edits), f"{note}; {fence.note}"
            yield Remedy(edits, note)

    def _partner(self, finding: Finding) -> Iterator[Remedy]:
        yield from self._fence(finding)
        yield from self._device(finding)

    def _fence(self, finding: Finding) -> Iterator[Remedy]:
        if self._model.fence_agents:
            return
        command = "fence: fence_ipmilan username=USER password_script=FILE lanplus=1"
        nodes = [
            Edit(node.where.line, f"{self._inside(node.where.line)}fence: ip=ADDRESS") for node in self._nodes
        ]
        yield Remedy((*self._in_section("amf", command), *nodes), TO_FENCE)

    def _disk(self, finding: Finding) -> Iterator[Remedy]:
        if not self._model.two_node and self._values.one("amf").value("self_fence") != "yes":
            has_device = self._values.one("resources").value("watchdog_device") not in (None, "", "off")
            device = () if has_device else self._in_section("resources", "watchdog_device: /dev/watchdog")
            yield Remedy((*self._in_section("amf", "self_fence: yes"), *device), TO_WATCHDOG)
        yield from self._fence(finding)

    def _device(self, finding: Finding) -> Iterator[Remedy]:
        """Propose a quorum device: ffsplit breaks an even split, and lms keeps the last node quorate."""
        quorum, count = self._values.one("quorum"), len(self._nodes)
        if quorum.one("device").value("model"):
            return
        old = [self._item("quorum", key) for key in ("two_node", "expected_votes", "auto_tie_breaker")]
        gone = [Edit(number, "", replaces=True) for number in old if number]
        algorithms = {"ffsplit": 1} if count % 2 == 0 else {}
        algorithms |= {"lms": count - 1} if count > 2 else {}
        for algorithm, votes in algorithms.items():
            lines = DEVICE.format(votes=votes, algorithm=algorithm)
            yield Remedy((*gone, *self._in_section("quorum", lines)), TO_DEVICE)

    def _trust_lease(self, finding: Finding) -> Iterator[Remedy]:
        note = "if fencing fails, services are taken over when the node's lease expires"
        if not self._model.two_node:
            yield Remedy(self._in_section("amf", "fence_required: no"), note)
        yield from self._device(finding)

    def _against_two(self, finding: Finding) -> Iterator[Remedy]:
        if not self._values.one("quorum").value("provider"):
            yield Remedy(self._in_section("quorum", "provider: corosync_votequorum"))
        if takeover := self._item("amf", "two_node_takeover"):
            yield Remedy((Edit(takeover, "", replaces=True),), "failover then needs an operator")
        blocks = filter(None, map(self._block, finding.services))
        if risks := [item for block in blocks for item in block.items if item.key == "unfenced_takeover"]:
            removed = tuple(Edit(item.where.line, "", replaces=True, amf=True) for item in risks)
            yield from (Remedy((*removed, *more.edits), more.note) for more in self._disk(finding))
        yield from self._without_agents(finding)
        yield from self._fence(finding)
        yield from self._device(finding)

    # Links and timeouts.

    def _link(self, finding: Finding) -> Iterator[Remedy]:
        number = max(link.number for link in self._model.links) + 1
        if number > 7:
            return
        edits = []
        for node in self._nodes:
            name = node.value("name") or str(node.value("ring0_addr")).partition(".")[0]
            if not name[:1].isalpha():
                name = f"node{node.value('nodeid') or node.where.line}"
            lines = [f"ring{number}_addr: {name}-ring{number}"]
            lines += [f"name: {name}"] * (not node.value("name"))
            indent = self._inside(node.where.line)
            edits.append(Edit(node.where.line, "\n".join(indent + line for line in lines)))
        transport = self._item("totem", "transport")
        if transport and self._values.one("totem").value("transport") != "knet":
            edits.append(
                Edit(
                    transport, f"{indentation(self._files.corosync, transport)}transport: knet", replaces=True
                )
            )
        yield Remedy(tuple(edits), TO_LINK)

    def _faster_token(self, finding: Finding) -> Iterator[Remedy]:
        """Propose shorter timeouts; for two nodes also combined with fencing or a quorum device."""
        times = []
        if len(self._nodes) > 2:
            times.append(self._in_section("totem", "token_coefficient: 125"))
        if self._item("totem", "token") or self._item("totem", "consensus"):
            consensus = self._item("totem", "consensus")
            gone = (Edit(consensus, "", replaces=True),) if consensus else ()
            times.append((*self._in_section("totem", f"token: {TOKEN}"), *gone))
        yield from (Remedy(edits) for edits in times)
        for more in self._partner(finding) if self._model.two_node else ():
            yield from (Remedy((*edits, *more.edits), more.note) for edits in times)

    # Services.

    def _places(self, finding: Finding) -> Iterator[Remedy]:
        """Propose allowing the services on all nodes."""
        edits = []
        for service in finding.services:
            have = self._places_of(service)
            more = [name for name in self._model.names.values() if name not in have]
            if more:
                edits += self._of_service(service, "nodes", " ".join([*have, *more]))
        if edits:
            yield Remedy(tuple(edits), "if the service can run on those nodes")

    def _places_of(self, service: str) -> list[str]:
        group = next(one for one in self._model.services.groups if one.label == service)
        return [self._model.services.units[number].node for number in group.units]

    def _program(self, finding: Finding) -> Iterator[Remedy]:
        kinds = {failure.kind for scenario in finding.scenarios for failure in scenario.failures}
        if kinds & {"refusal", "broken"}:
            yield from self._places(finding)
        if "slow start" in kinds:
            yield self._each(finding, "start", START_TIME)
        if "hang" in kinds:
            yield self._each(finding, "check", "COMMAND", "COMMAND queries the service as a user would")
        if "busy" in kinds:
            yield self._each(finding, "every", "10s")

    def _each(self, finding: Finding, key: str, value: str, note: str = "") -> Remedy:
        return Remedy(
            tuple(edit for one in finding.services for edit in self._of_service(one, key, value)), note
        )

    def _together(self, finding: Finding) -> Iterator[Remedy]:
        edits = []
        for service, other in self._model.related:
            if service not in finding.services:
                continue
            edits += self._of_service(service, "with", other)
            here, there = self._places_of(service), self._places_of(other)
            if set(there) - set(here):
                edits += self._of_service(service, "nodes", " ".join(there))
        yield Remedy(tuple(edits))

    def _without_agents(self, finding: Finding) -> Iterator[Remedy]:
        """Propose built-in addresses instead of OCF agents, because the guard releases those in time."""
        edits = []
        for item in (item for one in finding.services if (block := self._block(one)) for item in block.items):
            name, *words = item.value.split()
            options = dict(word.partition("=")[::2] for word in words)
            if item.key == "agent" and name.endswith(":IPaddr2"):
                prefix = options.get("cidr_netmask", "24")
                line = f"address = {options.get('ip')}/{prefix} {options.get('nic', '')}"
                indent = indentation(self._files.amf, item.where.line)
                edits.append(Edit(item.where.line, indent + line.strip(), replaces=True, amf=True))
        if edits:
            yield Remedy(tuple(edits), "a built-in address is removed when the lease expires")

    # Locating and editing lines.

    @property
    def _nodes(self) -> list[Values]:
        return self._values.one("nodelist").all("node")

    def _sections(self, name: str) -> list[Section]:
        return self._root.named(name)

    def _item(self, section: str, key: str) -> int:
        """Return the line number of a key, or 0 if it is not set."""
        items = [item for one in self._sections(section) for item in one.items if item.key == key]
        return items[-1].where.line if items else 0

    def _inside(self, line: int) -> str:
        """Return the indentation inside the section that begins at the given line."""
        here, below = (indentation(self._files.corosync, number) for number in (line, line + 1))
        return below if len(below) > len(here) else f"{here}    "

    def _in_section(self, name: str, lines: str) -> tuple[Edit, ...]:
        """Return edits that set keys in a section of corosync.conf, creating the section if necessary."""
        file, sections = self._files.corosync, self._sections(name)
        if not sections:
            inside = "".join(f"    {line}\n" for line in lines.split("\n"))
            return (Edit(last_line(file), f"{name} {{\n{inside}}}"),)
        if ": " in lines.partition("\n")[0]:
            found = [(self._item(name, line.partition(":")[0]), line) for line in lines.split("\n")]
        else:
            found = [(0, lines)]
        begin = sections[0].where.line
        edits = []
        for number, text in found:
            indent = indentation(file, number) if number else self._inside(begin)
            shown = "\n".join(indent + line for line in text.split("\n"))
            edits.append(Edit(number or begin, shown, replaces=bool(number)))
        return tuple(edits)

    def _block(self, service: str) -> Block | None:
        blocks = self._amf.named("service") if self._amf is not None else ()
        return next((block for block in blocks if block.name == service), None)

    def _of_service(self, service: str, key: str, value: str) -> list[Edit]:
        """Return edits that replace a service's lines with this key, or insert the key at the top."""
        block = self._block(service)
        if block is None or any(item.where.line == block.where.line for item in block.items):
            return []
        file, old = self._files.amf, [item for item in block.items if _is(item, key)]
        if old:
            return [
                Edit(
                    one.where.line,
                    f"{indentation(file, one.where.line)}{key} = {value}",
                    replaces=True,
                    amf=True,
                )
                for one in old
            ]
        indent = indentation(file, block.items[0].where.line) if block.items else "    "
        return [Edit(block.where.line, f"{indent}{key} = {value}", amf=True)]


def _is(item: Item, key: str) -> bool:
    return item.key == key and (key != "start" or item.value[:1].isdigit())


_BY_CAUSE: Final[Mapping[Cause, Callable[[Remedies, Finding], Iterator[Remedy]]]] = {
    Cause.NODES: lambda remedies, finding: iter(()),
    Cause.NETWORK: Remedies._link,
    Cause.QUORUM: Remedies._quorum,
    Cause.PEER: Remedies._partner,
    Cause.PROOF: Remedies._fence,
    Cause.DISK: Remedies._disk,
    Cause.FENCE: Remedies._trust_lease,
    Cause.PLACEMENT: Remedies._places,
    Cause.PROGRAM: Remedies._program,
}
