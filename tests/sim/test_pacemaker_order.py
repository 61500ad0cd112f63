"""A promotable agent gets the calls that Pacemaker's scheduler plans, in the same order.

The exceptions are those in docs/reference/recipe-cases.md.
"""

import os
import subprocess
from collections.abc import Mapping
from graphlib import TopologicalSorter
from types import MappingProxyType
from typing import NamedTuple
from xml.etree import ElementTree

import pytest

from tests.crm_simulate.pacemaker import PROGRAM, TIMEOUT
from tests.golden.failover.script import perform
from tests.golden.failover.transcript import Phase
from tests.golden.failover.world import World

pytestmark = pytest.mark.skipif(not os.path.exists(PROGRAM), reason="needs pacemaker-cli-utils")

CIB = """
<cib validate-with="pacemaker-3.7" epoch="1" num_updates="0" admin_epoch="0" have-quorum="1">
<configuration>
  <crm_config><cluster_property_set id="options">
    <nvpair id="quorum" name="no-quorum-policy" value="ignore"/>
  </cluster_property_set></crm_config>
  <nodes>{nodes}</nodes>
  <resources>
    <primitive id="fence" class="stonith" type="fence_ipmilan"/>
    <clone id="db-clone">
      <meta_attributes id="meta">
        <nvpair id="promotable" name="promotable" value="true"/>
        <nvpair id="notify" name="notify" value="true"/>
        <nvpair id="role" name="target-role" value="Promoted"/>
      </meta_attributes>
      <primitive id="db" class="ocf" provider="pacemaker" type="Stateful"><operations>
        <op id="primary" name="monitor" interval="10s" role="Promoted"/>
        <op id="replica" name="monitor" interval="11s" role="Unpromoted"/>
      </operations></primitive>
    </clone>
  </resources>
  <constraints/>
</configuration>
<status>{states}</status>
</cib>
"""

STATE = """
<node_state id="{0}" uname="node{0}" in_ccm="true" crmd="online" join="member" expected="member">
  <transient_attributes id="{0}"><instance_attributes id="status-{0}">
    <nvpair id="score-{0}" name="master-db" value="{1}"/>
    <nvpair id="standby-{0}" name="standby" value="off"/>
  </instance_attributes></transient_attributes>
</node_state>
"""

SCORES = {1: 10, 2: 5, 3: 1}

OPERATIONS = ("start", "stop", "promote", "demote")


class Scenario(NamedTuple):
    command: str
    """The command of a golden script."""
    values: Mapping[str, str] = MappingProxyType({})
    """The changes of Pacemaker's CIB, by the id of the `nvpair`."""
    options: tuple[str, ...] = ()
    """Further options of crm_simulate."""
    overlaps: tuple[str, ...] = ()
    """The operations of node1 that the promotion does not wait for."""
    left_out: tuple[str, ...] = ()
    """The calls that only Pacemaker makes."""
    added: tuple[str, ...] = ()
    fails_to_demote: bool = False
    """True if post-demote follows the stop, because the demote action fails."""


SCENARIOS = {
    "move": Scenario("aisctl service move db node2", {"score-2": "1000"}),
    "standby of the primary": Scenario(
        "aisctl node standby node1", {"standby-1": "on"}, overlaps=("stop",), added=("pre-promote node1",)
    ),
    "standby of a replica": Scenario("aisctl node standby node2", {"standby-2": "on"}),
    "stop": Scenario("aisctl service stop db", {"role": "Stopped"}),
    "loss of the primary": Scenario("power-off node1", options=("--node-fail", "node1")),
    "crash of the primary": Scenario(
        "crash node1 db",
        {"score-1": "-1"},
        ("--op-inject", "db_monitor_10000@node1=7"),
        overlaps=("start",),
        left_out=("post-demote node1", "post-start node1", "pre-promote node1", "post-promote node1"),
        fails_to_demote=True,
    ),
    "crash of a replica": Scenario(
        "crash node2 db", options=("--op-inject", "db_monitor_11000@node2=7"), left_out=("post-start node2",)
    ),
}


def simulate(cib, directory, *options):
    """Return the CIB after a transition, and the transition's graph."""
    graph, saved = directory / "graph.xml", directory / "saved.xml"
    environment = os.environ | {"CIB_shadow_dir": str(directory), "TMPDIR": str(directory)}
    command = [PROGRAM, "--xml-pipe", "--simulate", "-G", graph, "-O", saved, *options]
    text = ElementTree.tostring(cib)
    subprocess.run(command, input=text, env=environment, capture_output=True, timeout=TIMEOUT, check=True)
    return ElementTree.parse(saved).getroot(), ElementTree.parse(graph).getroot()


def call_of(action):
    """Return a call of the agent as in "post-demote node2", or None for any other action of a graph."""
    if action.tag != "rsc_op" or not action.get("operation_key").startswith("db"):
        return None
    variables = action.find("attributes").attrib
    name = action.get("operation")
    if name == "notify":
        name = f"{variables['CRM_meta_notify_type']}-{variables['CRM_meta_notify_operation']}"
    return f"{name} {action.get('on_node')}" if name.endswith(OPERATIONS) else None


def pacemakers_order(scenario, count, directory):
    """Return each call that Pacemaker plans, with the calls that have to end before it."""
    nodeids = range(1, count + 1)
    nodes = "".join(f'<node id="{nodeid}" uname="node{nodeid}"/>' for nodeid in nodeids)
    states = "".join(STATE.format(nodeid, SCORES[nodeid]) for nodeid in nodeids)
    cib, _ = simulate(ElementTree.fromstring(CIB.format(nodes=nodes, states=states)), directory)
    for name, value in scenario.values.items():
        cib.find(f".//nvpair[@id='{name}']").set("value", value)
    _, graph = simulate(cib, directory, *scenario.options)
    calls = {}
    inputs = {}
    for synapse in graph:
        (action,) = synapse.find("action_set")
        calls[action.get("id")] = call_of(action)
        inputs[action.get("id")] = {earlier.get("id") for earlier in synapse.findall("inputs/trigger/*")}
    for number in TopologicalSorter(inputs).static_order():
        inputs[number] = inputs[number].union(*(inputs[earlier] for earlier in inputs[number]))
    return {call: {calls[one] for one in inputs[number]} - {None} for number, call in calls.items() if call}


def our_calls(scenario, count):
    """Return the time at which each call first begins."""
    world = World()
    scores = (f"score node{nodeid} {SCORES[nodeid]}" for nodeid in range(1, count + 1))
    setup = "service db: agent = ocf:sim:Database; standby = all", f"nodes {count}", *scores, "ready"
    with world.recording():
        for command in (*setup, scenario.command, "settle"):
            perform(world, command)
    began = {}
    for entry in world.entries:
        if entry.phase is Phase.ACTION and entry.text.endswith(OPERATIONS):
            began.setdefault(f"{entry.text.removeprefix('db ')} {entry.node}", entry.at)
    return began


def is_required(earlier, later, scenario):
    """Return True if two calls that Pacemaker orders have that order here too."""
    operations = {call.split()[0].rpartition("-")[2] for call in (earlier, later)}
    if "promote" in operations and not operations.isdisjoint(scenario.overlaps):
        return False
    is_stop = later.split()[0] in ("pre-stop", "stop")
    if scenario.fails_to_demote and earlier.startswith("post-demote") and is_stop:
        return False
    # An operation does not wait for the notifications that follow an earlier one, unless on its own node.
    return not earlier.startswith("post-") or earlier.split()[1] == later.split()[1]


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("count", [2, pytest.param(3, marks=pytest.mark.tier("all"))])
@pytest.mark.parametrize("name", SCENARIOS)
def test_calls_and_their_order_are_those_of_pacemaker(name, count, tmp_path):
    scenario = SCENARIOS[name]
    theirs = pacemakers_order(scenario, count, tmp_path)
    ours = our_calls(scenario, count)
    assert ours.keys() == theirs.keys() - set(scenario.left_out) | set(scenario.added)
    pairs = [(earlier, later) for later in ours for earlier in theirs.get(later, ()) if earlier in ours]
    required = [pair for pair in pairs if is_required(*pair, scenario)]
    assert required
    assert [(earlier, later) for earlier, later in required if ours[earlier] >= ours[later]] == []
