"""A command that sets a state exits with 0 exactly if it is reached, and repeating it changes nothing."""

from __future__ import annotations

import json
from typing import NamedTuple

import pytest

from aisexec.services.failover.amf.engine import Amf
from aisexec_tools.aisctl.main import COMMANDS
from aisexec_tools.sim.operations import terminal
from libais.amf_admin import Operation
from tests.sim.scripted import Scripted

WEB = "service web {\n nodes = node1 node2 node3\n run = /bin/program\n}\n"


class Step(NamedTuple):
    """A command line with its exit status, and a text that `shown_by` then prints."""

    line: str
    status: int = 0
    text: str = ""
    shown_by: str = "status"


def inject(fault):
    def act(cluster):
        for node in cluster.site.running:
            node.guard.inject(fault, "web", 1000.0)

    return act


def cut_off_node1(cluster):
    node = cluster.nodes[1]
    cluster.site.set_fence_broken(1, True)
    node.is_isolated = True
    assert cluster.site.wait(30.0, lambda: not node.executive.services[Amf.id].context.quorate)


def lose_node3_and_its_fence(cluster):
    cluster.site.set_fence_broken(3, True)
    cluster.site.do(cluster.nodes[3].destroy)
    assert cluster.site.wait(30.0, lambda: 3 not in cluster.nodes[1].executive.totem.core.memb)


SCRIPTS = {
    "routine": [
        Step("service stop web", 0, "web stopped"),
        Step("service move web node2", 1),
        Step("service start web", 0, "web healthy node1"),
        Step("service move web node2", 0, "web healthy node2"),
        Step("service stop web/node2 --terminate", 0, "web healthy node1"),
        Step("service start web/node2 --idle", 0, '"admin": "locked",', "service show web --json"),
        Step("service start web/node2"),
        Step("service start web/node2 --idle", 1),
        Step("node standby node1", 0, "node1 standby"),
        Step("service move web node1", 1),
        Step("node unstandby node1", 0, "node1 online"),
        Step("service stop --all --drain", 0, "web stopped"),
        Step("service start web", 1),
        Step("service start --all", 0, "web healthy"),
        Step("service clear web"),
        Step("node clear node1"),
        Step("service promote web node2 --accept-data-loss", 1),
        Step("config apply amf.conf"),
        Step("state go-on"),
    ],
    "idle processes": [
        Step("node standby node1 --drain", 0, "node standby --drain node1", "service history node1"),
        Step("node standby node1 --terminate", 0, "node standby --terminate node1", "service history node1"),
        Step("node unstandby node1 --idle", 0, "node1 standby"),
        Step("node unstandby node1", 0, "web on node1:", "service why node1"),
        Step("node unstandby node1 --idle", 1),
        Step("node standby node1 --terminate --no-wait", 64),
        Step("node standby node1 --drain --rolling", 64),
        Step("service stop safSu=node2,safSg=web,safApp=web", 0, "web on node3:", "service why cluster"),
    ],
    "maintenance": [
        Step("maintenance on --service web", 0, "on for the service web", "maintenance"),
        Step("maintenance off --service web", 0, "is off", "maintenance"),
        Step("maintenance on node2", 0, "node2 maintenance"),
        Step("maintenance on", 0, "node1 maintenance"),
        Step("maintenance off node2 --timeout 2", 1, "node2 maintenance"),
        Step("service move web node2", 1),
        Step("node standby node1 --timeout 2", 1),
        Step("service stop web --timeout 2", 1),
        Step("maintenance off", 0, "node2 online"),
    ],
    "starts fail": [
        inject("fail"),
        Step("service restart web/node1 --timeout 2", 1),
        Step("service stop web"),
        Step("service start web --timeout 2", 1),
    ],
    "stops hang": [
        inject("stuck"),
        Step("service move web node2 --timeout 0.5", 1),
        Step("node standby node1 --timeout 0.5", 1),
        Step("service stop web --timeout 0.5", 1),
        Step("service stop --all --timeout 0.5", 1),
    ],
    "nodes": [
        Step("node confirm-off node3", 1),
        Step("node remove node3", 1),
        lose_node3_and_its_fence,
        Step("node confirm-off node3", 0, "node3 off"),
        Step("node remove node3", 0, "2 of 2 nodes"),
        Step("node add node4=198.18.0.4 --nodeid 4", 0, "2 of 3 nodes"),
        Step("node add node4=198.18.0.5", 1),
        Step("node add node4=198.18.0.4 --nodeid 5", 1),
    ],
    # The other nodes may have changed each of these states.
    "no quorum": [
        Step("service stop web"),
        cut_off_node1,
        Step("service stop web", 1),
        Step("service start web", 1),
        Step("service clear web", 1),
        Step("node unstandby node1", 1),
        Step("node clear node1", 1),
        Step("node confirm-off node2", 1),
        Step("maintenance off", 1),
        Step("config apply amf.conf", 1),
        Step("node add node2=198.18.0.2", 1),
        Step("node remove node4", 1),
        Step("state go-on", 1),
        Step("queue remove jobs", 1),
    ],
    "data that is already gone": [
        Step("queue remove jobs"),
        Step("queue purge jobs", 1),
        Step("queue requeue jobs", 1),
        Step("lock release job node1 99"),
        Step("lock purge job"),
    ],
}

READING = {"status", "list", "show", "why", "history", "what-if", "check", "diff", "get", "watch"}
"""The last words of the commands that only read."""

ACTIONS = {
    *("config rollback", "node fence", "node fence-test", "alert test", "lock run"),
    *("kv put", "kv compare-and-swap", "kv lease grant", "kv lease renew"),
}
"""The commands that are meant to act each time."""

PIPELINED = {"kv del", "kv lease revoke"}
"""The commands that the simulated terminal cannot run. tests/cluster/test_aisctl_kv.py repeats them."""

LOCAL = {
    *("init", "config import", "state backup", "state restore", "gateway server-cert", "gateway client-cert"),
    *("rehearse", "report", "completion"),
}
"""The commands that work on the real machine's files."""


def settings(cluster):
    table = cluster.nodes[1].executive.services[Amf.id].table
    texts = [dict(node.texts) for node in cluster.nodes.values()]
    active = [table.actives(instance.number) for instance in table.cluster.instances]
    return dict(table.admin), set(table.maintenance), table.maintained, texts, active


def check(cluster, step):
    cluster.run(step.line, status=step.status)
    assert step.text in " ".join(cluster.run(step.shown_by, status=None).output.split())
    before = settings(cluster)
    repeated = cluster.run(f"{step.line} --json", status=step.status)
    assert not json.loads(repeated.output).get("changed"), step.line
    assert step.status or settings(cluster) == before, step.line


@pytest.mark.tier("all", after=1)
@pytest.mark.parametrize("script", SCRIPTS)
def test_exit_status_shows_the_state_and_a_repetition_changes_nothing(script, monkeypatch):
    monkeypatch.setattr(terminal, "ALLOWED", (*terminal.ALLOWED, "aisctl queue", "aisctl lock"))
    cluster = Scripted(WEB)
    for step in SCRIPTS[script]:
        if isinstance(step, Step):
            check(cluster, step)
        else:
            step(cluster)


@pytest.mark.parametrize("operations", [[Operation.LOCK], [Operation.LOCK, Operation.LOCK_INSTANTIATION]])
def test_start_undoes_the_lock_of_a_group(operations):
    cluster, group = Scripted(WEB), "safSg=web,safApp=web"
    for operation in operations:
        with cluster.connected() as amf:
            assert amf.order(operation, group)
        assert "stopped" in cluster.run("status --wait").output
    assert "web runs on" in cluster.run(f"service start {group}").output


def test_every_command_that_sets_a_state_has_a_row():
    lines = [step.line for steps in SCRIPTS.values() for step in steps if isinstance(step, Step)]
    commands = {words for words, (code, _) in COMMANDS.items() if code and words.split()[-1] not in READING}
    missing = {words for words in commands if not any(line.startswith(words) for line in lines)}
    assert missing == ACTIONS | PIPELINED | LOCAL
