"""Implements the Pacemaker commands that OCF agents call, such as crm_attribute and crm_mon."""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Callable, Sequence

from aisexec_ipc.layouts.amf import Entity, HaState, Operational, Presence, Row, Scope
from libais.errors import CsException
from libais.ocf.executive import Executive
from libais.ocf.words import Options, Syntax, UsageError

OK, USAGE, DISCONNECTED, NO_SUCH = 0, 64, 102, 105
"""Pacemaker's exit statuses."""

VERSION = "2.1.5"
"""The Pacemaker version that these commands imitate."""

ACTION, HERE = "OCF_RESKEY_CRM_meta_name", "OCF_RESKEY_CRM_meta_on_node"
"""The environment variables that hold the agent's current action and the name of its node."""

PROMOTABLE = "OCF_RESKEY_CRM_meta_promotable"

NOTIFY = "OCF_RESKEY_CRM_meta_notify_"
"""The prefix of the environment variables that describe a notification."""

AGENTS = "ocf"
"""The `resource_agent` value that crm_mon reports for every resource."""

PROMOTION = "master-"
"""The prefix that turns a resource name into the name of its promotion score attribute."""

ATTRIBUTE = Syntax(
    {
        "n": "name", "v": "update", "l": "lifetime", "N": "node", "U": "uname", "t": "type", "d": "default",
        "s": "set-name", "i": "id",
    },
    {"G": "query", "D": "delete", "p": "promotion", "q": "quiet", "Q": "Quiet", "V": "verbose"},
    optional="p",
    aliases={"get-value": "query", "delete-attr": "delete", "attr-name": "name", "attr-value": "update"},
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
    {
        "r": "resource", "N": "node", "u": "lifetime", "g": "get-parameter", "p": "set-parameter",
        "v": "parameter-value", "d": "delete-parameter",
    },
    {
        "B": "ban", "C": "cleanup", "W": "locate", "m": "meta", "z": "utilization", "Q": "quiet",
        "V": "verbose", "f": "force",
    },
)  # fmt: skip
CIB = Syntax({"A": "xpath"}, {"Q": "query", "l": "local"})

TRANSIENT_QUERY = r"//node_state(?:\[@crmd='online'\])?//nvpair\[@name='([^']+)'\]"
"""The XPath that asks for one transient attribute of all nodes.  Only cluster members have such attributes.
"""


def main(name: str, words: Sequence[str]) -> int:
    """Run the command `name` with the arguments `words`, and return its exit status."""
    try:
        return COMMANDS[name](words)
    except UsageError as error:
        print(f"{name}: {error}; aisexec supports only what resource agents use", file=sys.stderr)
        return USAGE
    except CsException as error:
        if os.environ.get(ACTION) == "stop":
            return OK  # the daemon has already exited, and that must not fail the stop action
        print(f"{name}: {error}", file=sys.stderr)
        return DISCONNECTED


def crm_attribute(words: Sequence[str]) -> int:
    """Query, set or delete a node attribute or a cluster attribute."""
    options = ATTRIBUTE.read(words)
    promotion = "promotion" in options
    name = options.get("name", "")
    if promotion:
        name = PROMOTION + (options["promotion"] or resource())
        if is_late_election(options):
            return OK
    node = options.get("node", options.get("uname", ""))
    lifetime = options.get("lifetime", "reboot" if promotion else "forever")
    of_cluster = not promotion and not node and "lifetime" not in options
    of_cluster = of_cluster or options.get("type") in ("crm_config", "rsc_defaults", "op_defaults")
    scope = Scope.CLUSTER if of_cluster else Scope.NODE if lifetime == "reboot" else Scope.NODE_PERMANENT
    place = "crm_config" if of_cluster else "status" if scope is Scope.NODE else "nodes"
    return keep(options, name, node, scope, f"scope={place}  name={name} value={{}}")


def is_late_election(options: Options) -> bool:
    """Return whether pgsql offers its replica for promotion although another node has been chosen.

    Its monitor action does so if it saw no primary when it began.  The score could overwrite the one with
    which the new primary has barred the replica meanwhile.  Other agents' standbys always score themselves.

    A monitor that passed this test before another node was chosen ends before that node's promote action
    begins, because the notification of the promotion waits for it, up to the notify timeout.
    """
    # A copy of the agent can have any name, but it needs the parameter `rep_mode` to replicate.
    is_pgsql = os.environ.get("OCF_RESOURCE_TYPE") == "pgsql" or "OCF_RESKEY_rep_mode" in os.environ
    is_election = is_pgsql and os.environ.get(ACTION) == "monitor"
    if not is_election or "update" not in options or options["update"].startswith("-"):
        return False
    with Executive() as executive:
        rows = executive.rows()
    peers = {row.nodeid for row in rows if row.entity is Entity.NODE and row.label != here()}
    assignments = (row for row in rows if row.entity is Entity.ASSIGNMENT and row.label == service())
    return any(row.role == HaState.ACTIVE and row.nodeid in peers for row in assignments)


def crm_master(words: Sequence[str]) -> int:
    """Query, set or delete a promotion score.  This is the old name of `crm_attribute --promotion`."""
    return crm_attribute(["--promotion", *words])


def attrd_updater(words: Sequence[str]) -> int:
    """Query, set or delete a transient node attribute."""
    options = dict(UPDATER.read(words))
    for other in ("value", "update-both"):
        if other in options:
            options["update"] = options[other]
    name, node = options.get("name", ""), options.get("node", "")
    return keep(options, name, node, Scope.NODE, f'name="{name}" host="{node or here()}" value="{{}}"')


def keep(options: Options, name: str, node: str, scope: Scope, answer: str) -> int:
    """Set, delete or print an attribute.  `answer` is the output format, unless --quiet is given."""
    if not name:
        raise UsageError("an attribute name is required")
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
    """Print node names, node ids, or the quorum state."""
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
    """Print the nodes and resources as XML, regardless of the requested format."""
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
    """Return a node's XML element, with the attributes in the order that agents expect."""
    online = "true" if is_online(row) else "false"
    maintenance = "true" if row.note == "maintenance" else "false"
    return (
        f'<node name={quoted(row.label)} id="{row.nodeid}" online="{online}" standby="false"'
        f' maintenance="{maintenance}" pending="false" unclean="false" type="member"/>'
    )


def resource_elements(rows: Sequence[Row]) -> list[str]:
    """Return the resources' XML elements.  The caller's has its instance name, others their service name."""
    labels = {row.nodeid: row.label for row in rows if row.entity is Entity.NODE}
    found = []
    for row in rows:
        if row.entity is not Entity.ASSIGNMENT or row.role == HaState.NONE:
            continue
        is_announced = is_announced_primary(row, labels.get(row.nodeid, ""))
        if not (row.confirmed or is_announced):
            continue
        name = resource() if row.label == service() else row.label
        role = "Promoted" if is_promoted(row) or is_announced else "Unpromoted"
        node = f'<node name={quoted(labels.get(row.nodeid, ""))} id="{row.nodeid}" cached="true"/>'
        states = 'active="true" orphaned="false" blocked="false" managed="true" failed="false"'
        agent = f'resource_agent="{AGENTS}" role="{role}"'  # agents expect text between id and role
        found.append(f'<resource id={quoted(name)} {agent} {states} nodes_running_on="1">{node}</resource>')
    return found


def is_promoted(row: Row) -> bool:
    """Return whether an assignment's replica is a primary.

    A primary keeps its role while it restarts or stops after a failure. Redis's agent would wait for it.
    """
    return row.role == HaState.ACTIVE and row.presence != Presence.RESTARTING


def is_announced_primary(row: Row, node: str) -> bool:
    """Return whether the caller is being notified of this assignment's promotion, and no demotion has ended.

    The assignment is confirmed only once the steps below the agent run, which may need the caller's replica.
    """
    kind = os.environ.get(f"{NOTIFY}type"), os.environ.get(f"{NOTIFY}operation")
    is_named = kind == ("post", "promote") and node == os.environ.get(f"{NOTIFY}promote_uname")
    return is_named and row.label == service() and not row.confirmed and row.role != HaState.STANDBY


def crm_resource(words: Sequence[str]) -> int:
    """Answer an agent's questions about its own resource, and handle --ban and --cleanup.

    An agent that bans itself is restarted, so its `prepare` can repair it.
    """
    options = RESOURCE.read(words)
    is_own = options.get("resource", "").partition(":")[0] == resource()
    if "utilization" in options and is_own:  # placement ignores utilization, so it is not stored
        return NO_SUCH if "get-parameter" in options else OK
    if "get-parameter" in options and is_own:
        return print_parameter(options["get-parameter"], is_meta="meta" in options)
    if "locate" in options and is_own:
        return print_locations(is_quiet="quiet" in options)
    if "ban" in options and options.get("node", here()).lower() == here().lower():
        with Executive() as executive:
            executive.report(os.environ.get("SA_AMF_COMPONENT_NAME", ""))
        return OK
    if "cleanup" in options:
        return OK
    raise UsageError("only --get-parameter, --locate and --ban of the agent's own resource are supported")


def print_parameter(name: str, *, is_meta: bool) -> int:
    """Print a parameter or meta attribute from the agent's environment, which works without the daemon."""
    variable = f"CRM_meta_{name.replace('-', '_')}" if is_meta else name
    value = os.environ.get(f"OCF_RESKEY_{variable}")
    if value is None:
        print(f"{name}: there is no such attribute", file=sys.stderr)
        return NO_SUCH
    print(value)
    return OK


def print_locations(*, is_quiet: bool) -> int:
    """Print the nodes that run the agent's resource.  The DRBD agent knows only the role name `Master`."""
    with Executive() as executive:
        rows = executive.rows()
    labels = {row.nodeid: row.label for row in rows if row.entity is Entity.NODE}
    promotable = os.environ.get(PROMOTABLE) == "true"
    roles = (HaState.ACTIVE, HaState.STANDBY) if promotable else (HaState.ACTIVE,)
    for row in rows:
        if row.entity is not Entity.ASSIGNMENT or row.label != service():
            continue
        is_announced = is_announced_primary(row, labels.get(row.nodeid, ""))
        if is_announced or (row.confirmed and row.role in roles):
            is_primary = is_announced or (promotable and is_promoted(row))
            node, role = labels[row.nodeid], " Master" if is_primary else ""
            print(node if is_quiet else f"resource {resource()} is running on: {node}{role}")
    return OK


def cibadmin(words: Sequence[str]) -> int:
    """Print a transient attribute of all members, as rabbitmq-cluster asks.  There is no CIB to query."""
    options = CIB.read(words)
    found = re.fullmatch(TRANSIENT_QUERY, options.get("xpath", ""))
    if found is None or "query" not in options:
        raise UsageError("there is no CIB, and only transient node attributes can be queried by name")
    name, elements = found[1], []
    with Executive() as executive:
        for node in [row for row in executive.rows() if row.entity is Entity.NODE and is_online(row)]:
            if (value := executive.read(name, node.label, Scope.NODE)) is not None:
                key = quoted(f"status-{node.nodeid}-{name}")
                elements.append(f"<nvpair id={key} name={quoted(name)} value={quoted(value)}/>")
    if len(elements) > 1:
        elements = ["<xpath-query>", *(f"  {element}" for element in elements), "</xpath-query>"]
    for line in elements:
        print(line)
    return OK if elements else NO_SUCH


def is_online(row: Row) -> bool:
    """Return whether the node in `row` is a member of the cluster."""
    return row.note != "not there"


def here() -> str:
    """Return the local node's name from the agent's environment."""
    return os.environ.get(HERE, "")


def service() -> str:
    """Return the name of the agent's service."""
    return os.environ.get("SA_AMF_COMPONENT_NAME", "").rpartition("=")[2]


def resource() -> str:
    """Return the agent's resource name, without its clone number."""
    return os.environ.get("OCF_RESOURCE_INSTANCE", "").partition(":")[0]


def quoted(text: str) -> str:
    """Escape and quote text as an XML attribute value."""
    for letter, entity in (("&", "&amp;"), ("<", "&lt;"), ('"', "&quot;")):
        text = text.replace(letter, entity)
    return f'"{text}"'


COMMANDS: dict[str, Callable[[Sequence[str]], int]] = {
    "attrd_updater": attrd_updater,
    "cibadmin": cibadmin,
    "crm_attribute": crm_attribute,
    "crm_master": crm_master,
    "crm_mon": crm_mon,
    "crm_node": crm_node,
    "crm_resource": crm_resource,
}
