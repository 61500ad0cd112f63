"""The lines of amf.conf that decide where and whether a service runs."""

from __future__ import annotations

import pytest

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec.services.configuration.definitions.document import document_of, unpack_document

NODES = [Node(1, "192.0.2.1", "alpha"), Node(2, "192.0.2.2", "beta")]


def build(*services):
    """Parse services named a, b, c and so on. Semicolons separate the lines of each."""
    blocks = (f"service {name} {{;run = x;{lines};}};" for name, lines in zip("abcd", services, strict=False))
    problems = Problems()
    root = parse("".join(blocks).replace(";", "\n").encode(), "amf.conf", problems)
    return build_cluster(root, NODES, problems), "\n".join(map(str, problems.found))


@pytest.mark.parametrize(
    ("services", "gives_way"),
    [
        (("apart = b", ""), [(1,), ()]),
        (("apart = b c", "apart = a c", "apart = a b"), [(), (0,), (0, 1)]),
        (("apart = b", "after = a"), [(), (0,)]),
        (("", "", "with = a;apart = b", "with = b;apart = a"), [(), (2,), (), (0,)]),
    ],
)
def test_separations_never_form_a_cycle(services, gives_way):
    cluster, problems = build(*services)
    assert ([group.apart for group in cluster.groups], problems) == (gives_way, "")


@pytest.mark.parametrize(("value", "delay"), [("no", None), ("yes", 0), ("0", 0), ("90", 90), ("2min", 120)])
def test_failback_takes_a_switch_or_a_delay(value, delay):
    assert build(f"failback = {value}")[0].groups[0].failback == delay


def test_defaults_keep_the_digest_and_options_reach_other_nodes():
    plain, _ = build("", "with = a")
    assert build("failback = no;enabled = yes", "with = a;optional = no")[0].digest == plain.digest
    cluster, _ = build("failback = 1s", "with = a;optional = yes", "enabled = no;prefer_apart = a")
    _, fingerprint, data = document_of(cluster)
    assert unpack_document(data, fingerprint).cluster == cluster


@pytest.mark.parametrize(
    ("services", "message"),
    [
        (("apart = a",), "cannot be apart from itself"),
        (("apart = x",), "there is no service 'x'"),
        (("prefer_apart =",), "prefer_apart is empty"),
        (("", "with = a", "with = a;apart = b"), "'with' keeps c and b on one node"),
        (("nodes = alpha", "nodes = alpha;apart = a"), "have only one node"),
        (("optional = yes",), "only to a service that runs with another"),
        (("enabled = perhaps",), "write yes or no"),
        (("failback = soon",), "or a delay such as 30s"),
        (("failback = 9999h",), "longer than 168h"),
        (("", "with = a;failback = yes"), "move the failback line to a"),
        (("preempt_delay = 30",), "write failback = 30"),
    ],
)
def test_mistakes_are_explained(services, message):
    assert message in build(*services)[1]
