"""docs/reference/json.md lists exactly the members that the commands print."""

import json
import re
from collections import defaultdict
from dataclasses import replace
from unittest.mock import Mock, patch

import pytest

from aisexec.config.types.cluster import Alert, EventKind
from aisexec.services.failover.alerts.commands import Destination, Origin, alert_command
from aisexec.services.failover.alerts.messages import Event
from aisexec_ipc.status.advice import Act, Fact
from aisexec_ipc.status.health import ClusterHealth, Notice, NoticeKind
from aisexec_tools.sim.operations import terminal
from libais import kv
from tests.harness.node import ROOT
from tests.sim.scripted import Scripted

pytestmark = pytest.mark.tier("test")

PAGE = (ROOT / "docs/reference/json.md").read_text()
TABLES = {
    head: {name for row in rows.splitlines() for name in re.findall(r"`(\w+)`", row.split("|")[1])}
    for head, rows in re.findall(r"^\| (.+?) \|.*\n\|---.*\n((?:\|.*\n)+)", PAGE, re.MULTILINE)
}
"""The names in the first column of each table, by that column's heading."""

WEB = "service web {\n run = /bin/program\n}\n"

PARTS = {
    "the status": {
        "services": "a service", "nodes": "a node", "durable": "durable state", "problems": "a problem",
        "notices": "a notice",
    },
    "a service": {"actions": "a running action"},
    "advice": {"alternatives": "a step"},
    "a step": {"requires": "a condition"},
    "a change": {"services": "an effect", "nodes": "a report"},
    "a listing": {"entries": "an entry"},
}  # fmt: skip
"""For each kind of object, the members that contain other objects, and their kinds."""

BY_NODE = {"failures", "attributes", "lag"}
"""The objects whose members are the names of nodes."""


def collect(found, kind, value):
    """Add the members of the objects in a JSON value to `found`."""
    if isinstance(value, list):
        for item in value:
            collect(found, kind, item)
    elif isinstance(value, dict):
        found[kind] |= value.keys()
        for name in value.keys() - BY_NODE:
            part = PARTS.get(kind, {}).get(name, "advice" if name == "advice" else f"{name} of {kind}")
            collect(found, part, value[name])


def documents(cluster):
    """Yield the kind and the content of what the commands print, in situations that fill all lists."""

    def printed(line):
        return json.loads(cluster.run(f"{line} --json", status=None).output)

    cluster.files["amf.conf"] += WEB.replace("web", "db")
    yield "a change", printed("config apply amf.conf")
    cluster.files["corosync.conf"] = cluster.nodes[1].texts["corosync.conf"] + "# a comment\n"
    yield "a change", printed("config apply corosync.conf")

    with patch.object(kv, "Handle") as handle:  # the simulated terminal cannot reach the store
        store, entry = handle.return_value, kv.Entry(b"name", b"value", 1, 1, 1, 0)
        store.__exit__.return_value = False
        store.get.side_effect = entry, None
        store.list.return_value = Mock(entries=(entry,), revision=1, total=1)
        store.put.side_effect = kv.OutcomeUnknownError("put")
        yield "an entry", printed("kv get name")
        yield "a listing", printed("kv list")
        yield "an error", printed("kv get other")
        yield "an error", printed("kv put name value")

    for node in cluster.site.running:
        node.guard.inject("stuck", "web", 1000.0)
    cluster.run("service stop web --timeout 3", status=1)
    yield "the status", printed("status")
    history = printed("service history")
    assert history.keys() == {"events"}
    yield "an event", history["events"]

    cluster.site.set_fence_broken(3, True)
    cluster.site.do(cluster.nodes[3].destroy)
    cluster.site.wait(20.0)
    yield "the status", (status := printed("status"))
    noticed = replace(ClusterHealth.from_json(status), notices=(Notice(NoticeKind.DISK_SLOW, "node1", ""),))
    with patch("aisexec_tools.aisctl.status.read_health", return_value=noticed):
        yield "the status", printed("status")


def test_tables_have_the_members_that_the_commands_print(monkeypatch):
    monkeypatch.setattr(terminal, "ALLOWED", (*terminal.ALLOWED, "aisctl kv"))
    found = defaultdict(set)
    for kind, document in documents(Scripted(WEB)):
        collect(found, kind, document)
    tables = {head.removeprefix("Member of "): names for head, names in TABLES.items() if "Member" in head}
    explanation = tables.pop("an explanation")
    for kind in PARTS["the status"].values():
        tables[kind] = tables[kind] | explanation
    assert dict(found) == tables


@pytest.mark.parametrize("kind", [Act, Fact])
def test_tables_have_all_acts_and_facts(kind):
    assert TABLES[kind.__name__] == set(kind)


def test_example_is_the_document_of_an_alert():
    example = json.loads(re.search(r"```json\n(.*?)```", PAGE, re.DOTALL)[1])
    time = example["time"] * 10**9
    event = Event(example["id"], EventKind(example["event"]), time, example["text"], "web", "beta", 2)
    destination = Destination(Alert("mail", ("/bin/mail",)), "")
    notification = json.loads(alert_command(destination, event, Origin("shop", "beta", {}), 1).input)
    assert json.loads(notification["body"]) == example
