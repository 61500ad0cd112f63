"""Pacemaker's side of the comparison: runs crm_simulate on a configuration and reads its decisions."""

from __future__ import annotations

import os
import re
import subprocess
from collections import defaultdict
from collections.abc import Iterator, Sequence
from copy import deepcopy
from graphlib import TopologicalSorter
from pathlib import Path
from typing import NamedTuple
from xml.etree import ElementTree
from xml.etree.ElementTree import Element, SubElement

from tests.crm_simulate.outcome import PROMOTE, PROMOTION_SCORE, START, Action, Outcome, Placement, Situation

PROGRAM = "/usr/sbin/crm_simulate"
TIMEOUT = 120
NODE_CHECKS = ("ping", "pingd", "ethmonitor")
"""The agents that become node checks instead of steps."""


class RejectedError(Exception):
    """crm_simulate does not accept the configuration."""


class Ban(NamedTuple):
    """A constraint that takes one of several equally good nodes away from Pacemaker."""

    action: Action
    node: str


class Choice(NamedTuple):
    """The scores by which Pacemaker chose a node for a resource, or for one instance of a clone."""

    action: Action
    scores: dict[str, float]


class Run(NamedTuple):
    """The result of one transition."""

    outcome: Outcome
    choices: list[Choice]
    """The choices in the order in which Pacemaker made them."""
    status: Element


class Pacemaker:
    """A CIB's configuration. The status section of the input is ignored, as it is by the import."""

    def __init__(self, path: Path, directory: Path) -> None:
        self._directory = directory
        self._cib = cib = ElementTree.parse(path).getroot()
        for status in cib.findall("status"):
            cib.remove(status)
        cib.attrib.pop("dc-uuid", None)
        cib.set("have-quorum", "1")
        self._ids = {one.attrib["uname"]: one.attrib["id"] for one in cib.findall("configuration/nodes/node")}
        self.nodes = list(self._ids)
        self._outermost = {
            one.attrib["id"]: outer for outer in cib.findall("configuration/resources/*")
            for one in outer.iter("primitive")
        }  # fmt: skip
        templates = {one.get("id"): one for one in cib.iter("template")}
        self.resources: dict[str, dict[str, str]] = {}
        """The parameters of each resource that should become a step. The empty name holds its type."""
        self._checks: dict[str, str] = {}
        """The node attributes that the agents in NODE_CHECKS set on a healthy node."""
        for one in cib.iter("primitive"):
            self._add(one, templates.get(one.get("template"), one))

    @property
    def has_node_checks(self) -> bool:
        return bool(self._checks)

    def _add(self, primitive: Element, template: Element) -> None:
        name, kind = primitive.attrib["id"], template.get("type", "")
        pairs = (pair for one in (template, primitive) for pair in one.findall("instance_attributes/nvpair"))
        values = {pair.get("name", ""): pair.get("value", "") for pair in pairs}
        if kind == "ethmonitor":
            default = f"ethmonitor-{values.get('interface')}"
            self._checks[values.get("name", default)] = values.get("multiplier", "1")
        elif kind in NODE_CHECKS:
            reached = len(values.get("host_list", "").split()) * int(values.get("multiplier", "1"))
            self._checks[values.get("name", "pingd")] = str(reached)
        elif template.get("class") != "stonith":
            self.resources[name] = values | {"": kind}

    def status(self, situation: Situation, before: Element | None) -> Element:
        """Return a status in which the absent nodes are known to be off, as after fencing."""
        status = Element("status")
        for name, uuid in self._ids.items():
            earlier = None if before is None else before.find(f"node_state[@id='{uuid}']/lrm")
            state = SubElement(status, "node_state", id=uuid, uname=name)
            if name not in situation.online:
                state.attrib |= {"in_ccm": "false", "crmd": "offline", "join": "down", "expected": "down"}
                continue
            state.attrib |= {"in_ccm": "true", "crmd": "online", "join": "member", "expected": "member"}
            state.extend([] if earlier is None else [earlier])
            transient = SubElement(state, "transient_attributes", id=uuid)
            pairs = SubElement(transient, "instance_attributes", id=f"status-{uuid}")
            checks = dict.fromkeys(self._checks, "0") if name in situation.unfit else self._checks
            scores = {f"master-{one}": str(PROMOTION_SCORE) for one in self.resources}
            for key, value in (checks | scores).items():
                SubElement(pairs, "nvpair", id=f"status-{uuid}-{key}", name=key, value=value)
        return status

    def run(self, status: Element, bans: Sequence[Ban] = ()) -> Run:
        """Carry out the transition that begins in this status. Raise RejectedError."""
        cib = deepcopy(self._cib)
        cib.append(status)
        for number, ban in enumerate(bans):
            self._add_ban(cib, f"tie-break-{number}", ban)
        graph, saved = self._directory / "graph.xml", self._directory / "output.xml"
        command = [PROGRAM, "-pSs", "--output-as=xml", "-G", str(graph), "-O", str(saved)]
        environment = os.environ | {"CIB_shadow_dir": str(self._directory), "TMPDIR": str(self._directory)}
        ended = subprocess.run(
            command, input=ElementTree.tostring(cib), capture_output=True, timeout=TIMEOUT, env=environment,
            check=False,
        )  # fmt: skip
        if ended.returncode:
            raise RejectedError((ended.stderr + ended.stdout[-300:]).decode(errors="replace"))
        report = ElementTree.fromstring(ended.stdout)
        outcome = Outcome(self._placement(report), *self._transition(ElementTree.parse(graph).getroot()))
        after = ElementTree.parse(saved).find("status")
        assert after is not None
        return Run(outcome, list(_choices(report)), after)

    def _add_ban(self, cib: Element, name: str, ban: Ban) -> None:
        constraints = cib.find("configuration/constraints")
        assert constraints is not None
        resource = self._outermost[ban.action.resource].attrib["id"]
        location = SubElement(constraints, "rsc_location", id=name, rsc=resource)
        role = {"role": "Master"} if ban.action.verb == PROMOTE else {}  # every schema knows the old name
        rule = SubElement(location, "rule", role, id=f"{name}-rule", score="-INFINITY")
        SubElement(rule, "expression", id=f"{name}-node", attribute="#uname", operation="eq", value=ban.node)

    def _placement(self, report: Element) -> Placement:
        found: dict[Action, frozenset[str]] = defaultdict(frozenset)
        for one in report.findall("revised_cluster_status/resources//resource"):
            name = _without_instance(one.attrib["id"])
            nodes = {node.attrib["name"] for node in one.findall("node")}
            if nodes and name in self.resources:
                found[Action(name, START)] |= nodes
                if one.get("role") in ("Promoted", "Master"):
                    found[Action(name, PROMOTE)] |= nodes
        return dict(found)

    def _transition(self, graph: Element) -> tuple[Placement, frozenset[tuple[Action, Action]]]:
        inputs: dict[str, list[str]] = {}
        actions: dict[str, Action] = {}
        done: dict[Action, frozenset[str]] = defaultdict(frozenset)
        for synapse in graph.iter("synapse"):
            for one in synapse.findall("action_set/*"):
                number, primitive = one.attrib["id"], one.find("primitive")
                inputs[number] = [trigger.attrib["id"] for trigger in synapse.findall("inputs/trigger/*")]
                name = "" if primitive is None else _without_instance(primitive.attrib["id"])
                if name in self.resources and one.get("operation") in (START, PROMOTE):
                    actions[number] = Action(name, one.attrib["operation"])
                    done[actions[number]] |= {one.attrib["on_node"]}
        earlier: dict[str, set[Action]] = {}
        for number in TopologicalSorter(inputs).static_order():
            direct = inputs.get(number, [])
            earlier[number] = {actions[one] for one in direct if one in actions}
            earlier[number].update(*(earlier[one] for one in direct))
        common: dict[Action, set[Action]] = {}
        for number, action in actions.items():
            common[action] = common.get(action, earlier[number]) & earlier[number]
        return dict(done), frozenset((first, then) for then, firsts in common.items() for first in firsts)


def _choices(report: Element) -> Iterator[Choice]:
    found: dict[tuple[str, str], dict[str, float]] = defaultdict(dict)
    nodes = report.findall("revised_cluster_status/nodes/node[@online='true'][@standby='false']")
    usable = {node.get("name") for node in nodes}
    for one in report.findall("allocations/*[@node]"):
        if one.get("node") not in usable:
            continue  # such a node keeps its score, but is never chosen
        if one.tag == "promotion_score":
            key = _without_instance(one.attrib["id"]), PROMOTE
        elif re.search("primitive_assign|native_allocate", one.get("function", "")):
            key = one.attrib["id"], START
        else:
            continue
        found[key][one.attrib["node"]] = float(one.attrib["score"])
    return (Choice(Action(_without_instance(name), verb), scores) for (name, verb), scores in found.items())


def _without_instance(name: str) -> str:
    return re.sub(r":\d+$", "", name)
