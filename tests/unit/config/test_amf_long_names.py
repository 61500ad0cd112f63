"""A name that does not fit into a request causes a warning."""

import re

import pytest

from aisexec.config.amf.grammar import parse
from aisexec.config.amf.load import build_cluster
from aisexec.config.model import Node
from aisexec.config.problems import Problems
from aisexec_ipc.layouts.sa import NAME_MAX

pytestmark = pytest.mark.tier("test")


def build(name, lines):
    problems = Problems()
    root = parse(f"service {name} {{\nrun = /bin/true\n{lines}\n}}".encode(), "amf.conf", problems)
    cluster = build_cluster(root, [Node(1, "192.0.2.1", "a"), Node(2, "192.0.2.2", "longer")], problems)
    assert not problems.errors
    return cluster, "\n".join(map(str, problems.found))


@pytest.mark.parametrize("lines", ["", "amf_aware = yes"])
def test_warning_gives_the_longest_name_that_works(lines):
    (longest,) = map(int, re.findall(r"amf.conf:1: .*at most (\d+) bytes", build("é" * 150, lines)[1], re.S))
    assert "bytes" in build("x" * (longest + 1), lines)[1]
    cluster, warnings = build("x" * longest, lines)
    assert "bytes" not in warnings
    named = [*cluster.units, *cluster.instances, *(cluster.units[1].components if lines else ())]
    assert all(len(entity.name) <= NAME_MAX for entity in named)
