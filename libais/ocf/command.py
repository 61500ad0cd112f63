"""The commands: see the package."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable, Sequence

from aisexec_ipc.layouts.amf import Entity, HaState, Operational, Row, Scope
from libais.errors import CsException
from libais.ocf.executive import Executive
from libais.ocf.words import Options, Syntax, UsageError

OK, USAGE, DISCONNECTED, NO_SUCH = 0, 64, 102, 105
"""Exit statuses of Pacemaker."""

VERSION = "2.1.5"
"""Of the Pacemaker whose commands these stand for."""

ACTION, HERE = "OCF_RESKEY_CRM_meta_name", "OCF_RESKEY_CRM_meta_on_node"
"""Variables: what the agent is doing, and on which node."""

AGENTS = "ocf"
"""What all replicas have."""

PROMOTION = "master-"
"""Before the name of a resource: the attribute with its promotion score."""

ATTRIBUTE = Syntax(
    {
        "n": "name", "v": "update", "l": "lifetime", "N": "node", "U": "uname", "t": "type", "d": "default",
        "s": "set-name", "i": "id",
    },
    {"G": "query", "D": "delete", "p": "promotion", "q": "quiet", "Q": "Quiet", "V": "verbose"},
    optional="p",
)  # fmt: skip
UPDATER = Syntax(
    {
        "n": "name", "U": "update", "v": "value", "B": "update-both", "N": "node", "d": "delay", "s": "set",
        "l": "lifetime",
    },
    {"Q": "query", "D": "delete", "p": "private", "q": "quiet", "V": "verbose", "A": "all"},
)  # fmt: skip
NODE = Syntax(
    {"N": "name-for-id"},
    {"n": "name", "i": "cluster-id", "l": "list", "p": "partition", "q": "quorum", "Q": "quiet"},
)
RESOURCE = Syntax(
    {"r": "resource", "N": "node", "u": "lifetime"},
    {"B": "ban", "C": "cleanup", "Q": "quiet", "V": "verbose", "f": "force"},
)


def main(name: str, words: Sequence[str]) -> int:
    """name: that of the command."""
    try:
        return COMMANDS[name](words)
    except UsageError as error:
        print(f"{name}: {error}; this is aisexec's, for resource agents", file=sys.stderr)
        return USAGE
    except CsException as error:
        if os.environ.get(ACTION) == "stop":
            return OK  # the executive has ended before: who ends behind it has nobody to tell
        print(f"{name}: {error}", file=sys.stderr)
        return DISCONNECTED


def crm_attribute(words: Sequence[str]) -> int:
    """What a node keeps, or the cluster."""
    options = ATTRIBUTE.read(words)
    promotion = "promotion" in options
    name = options.get("name", "")
    if promotion:
        name = PROMOTION + (options["promotion"] or resource())
    node = options.get("node", options.get("uname", ""))
    lifetime = options.get("lifetime", "reboot" if promotion else "forever")
    of_cluster = not promotion and not node and "lifetime" not in options
    of_cluster = of_cluster or options.get("type") in ("crm_config", "rsc_defaults", "op_defaults")
    scope = Scope.CLUSTER if of_cluster else Scope.NODE if lifetime == "reboot" else Scope.NODE_FOR_GOOD
    place = "crm_config" if of_cluster else "status" if scope is Scope.NODE else "nodes"
    return keep(options, name, node, scope, f"scope={place}  name={name} value={{}}")


def crm_master(words: Sequence[str]) -> int:
    """A promotion score, by the command's former name."""
    return crm_attribute(["--promotion", *words])


def attrd_updater(words: Sequence[str]) -> int:
    """As crm_attribute, of what is forgotten with its node."""
    options = dict(UPDATER.read(words))
    for other in ("value", "update-both"):
        if other in options:
            options["update"] = options[other]
    name, node = options.get("name", ""), options.get("node", "")
    return keep(options, name, node, Scope.NODE, f'name="{name}" host="{node or here()}" value="{{}}"')


def keep(options: Options, name: str, node: str, scope: Scope, answer: str) -> int:
    """Write, remove or tell it.  answer: the line with the value, unless that is wanted alone."""
    if not name:
        raise UsageError("write the name of an attribute")
    with Executive() as executive:
        if "update" in options:
            executive.write(name, options["update"], node, scope)
        elif "delete" in options:
            executive.remove(name, node, scope)
        else:
            value = executive.read(name, node, scope)
            if value is None:
                value = options.get("default")
            if value is None:
                print(f"{name}: there is no such attribute", file=sys.stderr)
                return NO_SUCH
            print(value if {"quiet", "Quiet"} & options.keys() else answer.format(value))
    return OK


def crm_node(words: Sequence[str]) -> int:
    """Names and numbers of nodes."""
    options = NODE.read(words)
    if "name" in options and here():
        print(here())
        return OK
    with Executive() as executive:
        rows = executive.rows()
    nodes = [row for row in rows if row.entity is Entity.NODE]
    there = [row for row in nodes if is_online(row)]
    if "quorum" in options:
        decides = (row.operational == Operational.ENABLED for row in rows if row.entity is Entity.CLUSTER)
        print(int(any(decides)))
    elif "partition" in options:
        print(*(row.label for row in there))
    elif "cluster-id" in options:
        print(*(row.nodeid for row in nodes if row.label == here()))
    elif "name-for-id" in options:
        print(*(row.label for row in nodes if str(row.nodeid) == options["name-for-id"]))
    else:
        for row in nodes:
            print(row.nodeid, row.label, "member" if row in there else "lost")
    return OK


def crm_mon(words: Sequence[str]) -> int:
    """Nodes and replicas as XML, whatever else is asked for."""
    try:
        with Executive() as executive:
            rows = executive.rows()
    except CsException:
        if os.environ.get(ACTION) != "stop":
            raise
        rows = []
    old = any(word in ("-X", "--as-xml", "-1X") for word in words)
    root = "crm_mon" if old else "pacemaker-result"
    print(f'<{root} version="{VERSION}">')
    print("  <nodes>")
    for row in rows:
        if row.entity is Entity.NODE:
            print(f"    {node_element(row)}")
    print("  </nodes>\n  <resources>")
    for line in resource_elements(rows):
        print(f"    {line}")
    print(f"  </resources>\n</{root}>")
    return OK


def node_element(row: Row) -> str:
    """Attributes in the order in which agents look for them."""
    online = "true" if is_online(row) else "false"
    maintenance = "true" if row.note == "maintenance" else "false"
    return (
        f'<node name={quoted(row.label)} id="{row.nodeid}" online="{online}" standby="false"'
        f' maintenance="{maintenance}" pending="false" unclean="false" type="member"/>'
    )


def resource_elements(rows: Sequence[Row]) -> list[str]:
    """The caller's by the name that it has, others by that of their service."""
    caller = os.environ.get("SA_AMF_COMPONENT_NAME", "").rpartition("=")[2]
    labels = {row.nodeid: row.label for row in rows if row.entity is Entity.NODE}
    found = []
    for row in rows:
        if row.entity is not Entity.ASSIGNMENT or not row.confirmed or row.role == HaState.NONE:
            continue
        name = resource() if row.label == caller else row.label
        role = "Promoted" if row.role == HaState.ACTIVE else "Unpromoted"
        node = f'<node name={quoted(labels.get(row.nodeid, ""))} id="{row.nodeid}" cached="true"/>'
        states = 'active="true" orphaned="false" blocked="false" managed="true" failed="false"'
        agent = f'resource_agent="{AGENTS}" role="{role}"'  # they look for something between id and role
        found.append(f'<resource id={quoted(name)} {agent} {states} nodes_running_on="1">{node}</resource>')
    return found


def crm_resource(words: Sequence[str]) -> int:
    """An agent that bans itself is started anew: its `prepare` puts right what is wrong with it."""
    options = RESOURCE.read(words)
    if "ban" in options and options.get("node", here()).lower() == here().lower():
        with Executive() as executive:
            executive.report(os.environ.get("SA_AMF_COMPONENT_NAME", ""))
        return OK
    if "cleanup" in options:
        return OK
    raise UsageError("only --ban of the agent's own node is known here")


def is_online(row: Row) -> bool:
    """Of a node."""
    return row.note != "not there"


def here() -> str:
    """This node, as the agent was told."""
    return os.environ.get(HERE, "")


def resource() -> str:
    """The agent's."""
    return os.environ.get("OCF_RESOURCE_INSTANCE", "").partition(":")[0]


def quoted(text: str) -> str:
    """For an attribute of XML."""
    for letter, entity in (("&", "&amp;"), ("<", "&lt;"), ('"', "&quot;")):
        text = text.replace(letter, entity)
    return f'"{text}"'


COMMANDS: dict[str, Callable[[Sequence[str]], int]] = {
    "attrd_updater": attrd_updater,
    "crm_attribute": crm_attribute,
    "crm_master": crm_master,
    "crm_mon": crm_mon,
    "crm_node": crm_node,
    "crm_resource": crm_resource,
}
