"""The `node_list` of a replica's agent defaults to the service's nodes, and is checked if it is given."""

from __future__ import annotations

import pytest

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.services.failover.amf.drivers.replicas import default_node_list
from aisexec.services.failover.amf.table.state import Table

NODES = [Node(n, f"192.0.2.{n}", name) for n, name in enumerate(("alpha", "beta", "gamma"), start=1)]


def built(parameters, more="", nodes=NODES):
    text = f"service db {{\nagent = ocf:heartbeat:pgsql {parameters}\nstandby = all\n{more}\n}}\n"
    problems = Problems()
    return build_cluster(parse(text.encode(), "amf.conf", problems), nodes, problems), problems.found


@pytest.mark.parametrize(
    ("listed", "more", "expected"),
    [
        ("Alpha beta gamma", "", []),
        ("alpha beta gamma", "nodes = alpha beta", []),
        ("alpha beta", "", ["lacks gamma"]),
        ("alpha bet", "nodes = alpha beta", ["names 'bet'", "lacks beta"]),
    ],
)
def test_wrong_list_is_refused_but_does_not_stop_the_daemon(listed, more, expected):
    _, problems = built(f'node_list="{listed}"', more)
    assert all(text in str(one) and one.is_objection for text, one in zip(expected, problems, strict=True))


def test_new_node_joins_the_list_without_changing_the_other_nodes_steps():
    (before, _), (after, _) = built("", nodes=NODES[:2]), built("")
    unit = after.units[0]
    assert unit.components == before.units[0].components
    assert default_node_list(Table(after), unit, unit.replica) == {"OCF_RESKEY_node_list": "alpha beta gamma"}
